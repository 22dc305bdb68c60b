"""Containers as the kubelet runs them: restarts, probes, grace, memory, images, environment, logs."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import pytest

from devcluster.cluster import DevCluster
from devcluster.faults import Faults
from tests.devcluster.conftest import wait_for_log, wait_ready

pytestmark = pytest.mark.cluster
Maker = Callable[..., dict[str, Any]]
Status = Callable[[str], dict[str, Any]]


def test_a_failing_container_restarts_at_once_and_then_backs_off(
    cluster: DevCluster, run_pod: Maker, container_status: Status
) -> None:
    run_pod("crash", "exit 3")
    status = cluster.wait_until(
        lambda: (
            "waiting" in (found := container_status("crash")).get("state", {})
            and found["state"]["waiting"]["reason"] == "CrashLoopBackOff"
            and found
        )
    )
    restarts = status["restartCount"]
    assert restarts >= 1
    back_off = f"back-off {10 * 2 ** (restarts - 1)}s restarting failed container=main"
    assert status["state"]["waiting"]["message"].startswith(back_off)
    ended = status["lastState"]["terminated"]
    assert (ended["exitCode"], ended["reason"]) == (3, "Error")
    cluster.wait_until(lambda: container_status("crash")["restartCount"] > restarts, message="next restart")


def test_a_killed_container_restarts_without_back_off_in_the_same_pod(
    cluster: DevCluster, namespace: str, run_pod: Maker, container_status: Status, faults: Faults
) -> None:
    run_pod("victim", "exec sleep 1000")
    wait_ready(cluster, namespace, "victim")
    before = cluster.pod("victim", namespace)
    faults.kill("victim", namespace)
    status = cluster.wait_until(lambda: (found := container_status("victim"))["restartCount"] == 1 and found)
    assert cluster.kubectl("get", "events", "-n", namespace, "--field-selector=reason=BackOff") == ""
    ended = status["lastState"].get("terminated") or status["state"]["terminated"]
    assert (ended["exitCode"], ended["reason"]) == (137, "Error")
    after = cluster.pod("victim", namespace)
    assert after["metadata"]["uid"] == before["metadata"]["uid"]
    assert after["status"]["podIP"] == before["status"]["podIP"]


@pytest.mark.parametrize(("policy", "phase"), [("Never", "Failed"), ("OnFailure", "Running")])
def test_the_restart_policy_decides_the_phase_of_a_failed_pod(
    cluster: DevCluster, namespace: str, run_pod: Maker, policy: str, phase: str
) -> None:
    run_pod("once", "exit 1", restartPolicy=policy)
    cluster.wait_until(
        lambda: (
            (status := cluster.pod("once", namespace)["status"])["phase"] == phase
            and (phase == "Failed" or status["containerStatuses"][0]["restartCount"] >= 1)
        ),
        message=f"phase {phase}",
    )


def test_a_pod_that_has_done_its_work_succeeds(cluster: DevCluster, namespace: str, run_pod: Maker) -> None:
    run_pod("work", "echo done", restartPolicy="OnFailure")
    cluster.wait_until(lambda: cluster.pod("work", namespace)["status"]["phase"] == "Succeeded")
    assert cluster.kubectl("logs", "work", "-n", namespace) == "done\n"


def test_readiness_follows_its_probe(cluster: DevCluster, namespace: str, run_pod: Maker) -> None:
    probe = {"exec": {"command": ["test", "-e", "/tmp/ready"]}, "periodSeconds": 1, "failureThreshold": 1}
    run_pod("probed", "exec sleep 1000", readinessProbe=probe)
    cluster.wait_until(lambda: cluster.pod("probed", namespace)["status"].get("phase") == "Running")
    failures = f"/api/v1/namespaces/{namespace}/events?fieldSelector=reason=Unhealthy"
    cluster.wait_until(lambda: cluster.read(failures)["items"], message="a failed probe")
    assert not cluster.pod("probed", namespace)["status"]["containerStatuses"][0]["ready"]
    cluster.kubectl("exec", "probed", "-n", namespace, "--", "touch", "/tmp/ready")
    wait_ready(cluster, namespace, "probed")
    cluster.kubectl("exec", "probed", "-n", namespace, "--", "rm", "/tmp/ready")
    wait_ready(cluster, namespace, "probed", "False")


def test_http_and_tcp_probes_reach_the_pods_address(
    cluster: DevCluster, namespace: str, run_pod: Maker
) -> None:
    run_pod(
        "web",
        "exec python3 -m http.server --bind $IP 8080",
        env=[{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        ports=[{"name": "http", "containerPort": 8080}],
        startupProbe={"tcpSocket": {"port": "http"}, "periodSeconds": 1, "failureThreshold": 300},
        readinessProbe={"httpGet": {"path": "/", "port": "http"}, "periodSeconds": 1},
    )
    wait_ready(cluster, namespace, "web")


def test_a_failed_liveness_probe_restarts_the_container(
    cluster: DevCluster, namespace: str, run_pod: Maker, container_status: Status
) -> None:
    probe = {"exec": {"command": ["false"]}, "periodSeconds": 1, "failureThreshold": 2}
    run_pod("hung", "exec sleep 1000", livenessProbe=probe)
    cluster.wait_until(lambda: container_status("hung").get("restartCount", 0) >= 1, message="restart")
    events = f"/api/v1/namespaces/{namespace}/events?fieldSelector=reason=Killing"
    cluster.wait_until(lambda: "failed liveness probe, will be restarted" in str(cluster.read(events)))


def test_liveness_waits_until_startup_has_succeeded(
    cluster: DevCluster, namespace: str, run_pod: Maker, container_status: Status
) -> None:
    startup = {"exec": {"command": ["false"]}, "periodSeconds": 1, "failureThreshold": 300}
    liveness = {"exec": {"command": ["false"]}, "periodSeconds": 1, "failureThreshold": 1}
    run_pod("slow", "exec sleep 1000", startupProbe=startup, livenessProbe=liveness)
    cluster.wait_until(lambda: "running" in container_status("slow").get("state", {}))
    time.sleep(2.5)  # real time: more than two liveness periods on a real kubelet's clock
    status = container_status("slow")
    assert (status["restartCount"], status["started"], status["ready"]) == (0, False, False)


def test_a_program_that_ignores_sigterm_runs_until_its_grace_period_ends(
    cluster: DevCluster, namespace: str, run_pod: Maker, faults: Faults
) -> None:
    script = "trap 'echo term; sleep 1; echo alive' TERM; echo up; while true; do sleep 0.2; done"
    for name, grace_s in (("short", 1), ("long", 3600)):
        run_pod(name, script, terminationGracePeriodSeconds=grace_s)
        wait_for_log(cluster, namespace, name, "up\n")
    faults.delete("long", namespace)
    cluster.kubectl("delete", "pod", "short", "-n", namespace)  # It returns when the Pod is gone.
    cluster.wait_until(lambda: cluster.kubectl("logs", "long", "-n", namespace) == "up\nterm\nalive\n")
    faults.kill("long", namespace)


def test_a_pod_that_others_called_unready_is_reported_as_it_is(
    cluster: DevCluster, namespace: str, run_pod: Maker
) -> None:
    run_pod("well", "exec sleep 1000")
    wait_ready(cluster, namespace, "well")
    unready = '{"status": {"conditions": [{"type": "Ready", "status": "False"}]}}'
    cluster.kubectl("patch", "pod", "well", "-n", namespace, "--subresource=status", "-p", unready)
    wait_ready(cluster, namespace, "well")


def test_prestop_runs_before_sigterm(cluster: DevCluster, namespace: str, run_pod: Maker) -> None:
    mount = {"name": "d", "mountPath": "/data"}
    run_pod(
        "hooked",
        "trap 'echo term >> /data/log; exit 0' TERM; echo up; while true; do sleep 0.2; done",
        terminationGracePeriodSeconds=120,
        lifecycle={"preStop": {"exec": {"command": ["sh", "-c", "echo prestop >> /data/log"]}}},
        volumeMounts=[mount],
        volumes=[{"name": "d", "persistentVolumeClaim": {"claimName": "log"}}],
    )
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    cluster.apply(
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "log"}, "spec": claim},
        namespace,
    )
    wait_for_log(cluster, namespace, "hooked", "up\n")
    cluster.kubectl("delete", "pod", "hooked", "-n", namespace)
    run_pod(
        "reader",
        "cat /data/log",
        restartPolicy="Never",
        volumeMounts=[mount],
        volumes=[{"name": "d", "persistentVolumeClaim": {"claimName": "log"}}],
    )
    cluster.wait_until(lambda: cluster.pod("reader", namespace)["status"].get("phase") == "Succeeded")
    assert cluster.kubectl("logs", "reader", "-n", namespace) == "prestop\nterm\n"


def test_a_container_over_its_memory_limit_is_oom_killed(
    cluster: DevCluster, run_pod: Maker, container_status: Status
) -> None:
    run_pod(
        "hungry",
        "",
        command=["python3", "-c", "import time; x = bytearray(200 << 20); time.sleep(1000)"],
        resources={"limits": {"memory": "100Mi"}},
    )
    status = cluster.wait_until(lambda: (found := container_status("hungry")).get("restartCount") and found)
    ended = status["lastState"]["terminated"]
    assert (ended["exitCode"], ended["reason"]) == (137, "OOMKilled")


def test_a_missing_image_backs_off_until_the_spec_names_a_known_one(
    cluster: DevCluster, namespace: str, run_pod: Maker, container_status: Status
) -> None:
    run_pod("image", "exec sleep 1000", image="devcluster-tools:missing-1")
    cluster.wait_until(
        lambda: (
            container_status("image").get("state", {}).get("waiting", {}).get("reason") == "ImagePullBackOff"
        )
    )
    events = f"/api/v1/namespaces/{namespace}/events?fieldSelector=reason=Failed"
    cluster.wait_until(lambda: "Failed to pull image" in str(cluster.read(events)))
    repaired = '{"spec": {"containers": [{"name": "main", "image": "devcluster-tools:2"}]}}'
    cluster.kubectl("patch", "pod", "image", "-n", namespace, "-p", repaired)
    wait_ready(cluster, namespace, "image")


def test_a_changed_image_restarts_the_container_in_its_pod(
    cluster: DevCluster, namespace: str, run_pod: Maker, container_status: Status
) -> None:
    run_pod("rolled", "exec sleep 1000", image="devcluster-tools:1")
    wait_ready(cluster, namespace, "rolled")
    newer = '{"spec": {"containers": [{"name": "main", "image": "devcluster-tools:2"}]}}'
    cluster.kubectl("patch", "pod", "rolled", "-n", namespace, "-p", newer)
    status = cluster.wait_until(lambda: (found := container_status("rolled"))["restartCount"] == 1 and found)
    assert status["image"] == "devcluster-tools:2"


def test_init_containers_run_in_order_before_the_containers(
    cluster: DevCluster, namespace: str, run_pod: Maker
) -> None:
    mount = [{"name": "d", "mountPath": "/data"}]

    def init(name: str) -> dict[str, Any]:
        script = f"echo {name} >> /data/log"
        return {
            "name": name,
            "image": "devcluster-tools",
            "command": ["sh", "-c", script],
            "volumeMounts": mount,
        }

    run_pod(
        "ordered",
        "cat /data/log; exec sleep 1000",
        initContainers=[init("first"), init("second")],
        volumeMounts=mount,
        volumes=[{"name": "d", "emptyDir": {}}],
    )
    wait_ready(cluster, namespace, "ordered")
    cluster.wait_until(lambda: cluster.kubectl("logs", "ordered", "-n", namespace) == "first\nsecond\n")


def test_a_sidecar_starts_first_is_restarted_and_ends_with_its_pod(
    cluster: DevCluster, namespace: str, run_pod: Maker
) -> None:
    mount = [{"name": "d", "mountPath": "/data"}]
    sidecar = {
        "name": "proxy",
        "image": "devcluster-tools",
        "restartPolicy": "Always",
        "command": ["sh", "-c", "mkdir /data/once && exit; touch /data/up; exec sleep 1000"],
        "startupProbe": {"exec": {"command": ["ls", "/data/up"]}, "periodSeconds": 1, "failureThreshold": 99},
        "volumeMounts": mount,
    }
    run_pod(
        "job",
        "ls /data/up",
        restartPolicy="Never",
        initContainers=[sidecar],
        volumeMounts=mount,
        volumes=[{"name": "d", "emptyDir": {}}],
    )
    cluster.wait_until(lambda: cluster.pod("job", namespace)["status"]["phase"] == "Succeeded")
    [status] = cluster.pod("job", namespace)["status"]["initContainerStatuses"]
    assert (status["restartCount"], list(status["state"])) == (1, ["terminated"])


def test_environment_comes_from_fields_secrets_and_config_maps(
    cluster: DevCluster, namespace: str, run_pod: Maker
) -> None:
    cluster.kubectl("create", "secret", "generic", "s", "--from-literal=password=hush", "-n", namespace)
    cluster.kubectl("create", "configmap", "c", "--from-literal=key=value", "-n", namespace)
    run_pod(
        "env",
        "",
        args=["$(PASSWORD)-$(NODE)"],
        command=["sh", "-c", 'echo "$NODE $PASSWORD $P_key $LIMIT $0"; exec sleep 1000'],
        env=[
            {"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}},
            {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "s", "key": "password"}}},
            {
                "name": "LIMIT",
                "valueFrom": {"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Mi"}},
            },
        ],
        envFrom=[{"prefix": "P_", "configMapRef": {"name": "c"}}],
        resources={"limits": {"memory": "64Mi"}},
    )
    wait_ready(cluster, namespace, "env")
    node = cluster.pod("env", namespace)["spec"]["nodeName"]
    cluster.wait_until(
        lambda: cluster.kubectl("logs", "env", "-n", namespace) == f"{node} hush value 64 hush-{node}\n"
    )


def test_a_root_image_is_refused_where_root_is_forbidden(
    cluster: DevCluster, run_pod: Maker, container_status: Status
) -> None:
    run_pod("root", "exec sleep 1000", securityContext={"runAsNonRoot": True})
    status = cluster.wait_until(
        lambda: "waiting" in (found := container_status("root")).get("state", {}) and found
    )
    cluster.wait_until(
        lambda: container_status("root")["state"]["waiting"]["reason"] == "CreateContainerConfigError",
        message=f"was {status}",
    )


def test_a_command_that_does_not_exist_is_a_start_error(
    cluster: DevCluster, run_pod: Maker, container_status: Status
) -> None:
    run_pod("wrong", "", command=["no-such-program"], restartPolicy="Never")
    status = cluster.wait_until(
        lambda: "terminated" in (found := container_status("wrong")).get("state", {}) and found
    )
    ended = status["state"]["terminated"]
    assert (ended["exitCode"], ended["reason"]) == (128, "StartError")
    assert "No such file" in ended["message"]


def test_logs_of_now_and_before(cluster: DevCluster, namespace: str, run_pod: Maker, faults: Faults) -> None:
    run_pod("talker", "for i in 1 2 3; do echo line $i; done; exec sleep 1000")
    logs = ["logs", "talker", "-n", namespace]
    cluster.wait_until(lambda: cluster.try_kubectl(*logs).stdout.count("\n") == 3)
    assert cluster.kubectl(*logs, "--tail=1") == "line 3\n"
    assert "no log" in cluster.try_kubectl(*logs, "--previous").stderr
    faults.kill("talker", namespace)
    cluster.wait_until(lambda: cluster.try_kubectl(*logs, "--previous").stdout == "line 1\nline 2\nline 3\n")


def test_followed_logs_end_with_the_container(cluster: DevCluster, namespace: str, run_pod: Maker) -> None:
    run_pod("steps", "echo a; sleep 1; echo b", restartPolicy="Never")
    cluster.wait_until(lambda: "containerStatuses" in cluster.pod("steps", namespace)["status"])
    cluster.wait_until(lambda: cluster.try_kubectl("logs", "-f", "steps", "-n", namespace).stdout == "a\nb\n")


def test_exec_has_input_output_and_exit_status(cluster: DevCluster, namespace: str, run_pod: Maker) -> None:
    run_pod("shell", "exec sleep 1000")
    wait_ready(cluster, namespace, "shell")
    prefix = ["exec", "-i", "shell", "-n", namespace, "--"]
    assert cluster.kubectl(*prefix, "cat", input="some text") == "some text"
    failed = cluster.try_kubectl(*prefix, "sh", "-c", "echo oops >&2; exit 7")
    assert (failed.returncode, failed.stderr.splitlines()[0]) == (7, "oops")
    assert cluster.kubectl("exec", "shell", "-n", namespace, "--", "hostname") == "shell\n"


def test_the_termination_message_appears_in_the_container_status(
    cluster: DevCluster, run_pod: Maker, container_status: Status
) -> None:
    run_pod("last", "echo done > /run/words", restartPolicy="Never", terminationMessagePath="/run/words")
    ended = cluster.wait_until(lambda: container_status("last").get("state", {}).get("terminated"))
    assert (ended["exitCode"], ended["message"]) == (0, "done\n")

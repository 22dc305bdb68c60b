"""`spec.sites`: its validation, and the credentials that the planner sends. tests/sim has the behavior."""

from __future__ import annotations

from dataclasses import replace

import pytest

from redoubt_operator.model.actions import JoinSite
from redoubt_operator.model.keyring import Keyring, digest_of
from redoubt_operator.model.observation import ConfigRefusal
from redoubt_operator.model.sites import SiteSecrets
from redoubt_operator.observe.members import directives_of
from redoubt_operator.plan.planner import plan
from redoubt_operator.resource.sites import DIRECTIVES
from redoubt_operator.resource.spec import read_spec
from redoubt_operator.resource.spec_in_effect import spec_in_effect
from tests.redoubt_operator.world import running

MEMBERS = [{"name": "eu", "addresses": ["eu.example:6379"]}, {"name": "us", "addresses": ["[fd00::1]:6379"]}]
SITES = {"self": "eu", "primary": "eu", "members": MEMBERS, "passwordSecretName": "link"}
SECRETS = SiteSecrets(password_digest="digest", ca_bundle="PEM")


@pytest.mark.parametrize(
    ("sites", "rest", "message"),
    [
        ({"primary": "ap"}, {}, "must be names in members"),
        ({"members": [MEMBERS[0], {"name": "US", "addresses": ["a:1"]}]}, {}, "lowercase"),
        ({"members": [MEMBERS[0], {"name": "us", "addresses": []}]}, {}, "at least one"),
        ({"members": [MEMBERS[0], {"name": "us", "addresses": ["us.example"]}]}, {}, "HOST:PORT"),
        ({"members": [MEMBERS[0], {"name": "us", "addresses": ["a:70000"]}]}, {}, "HOST:PORT"),
        ({"caSecretName": "link"}, {}, "would become a password"),
        ({}, {"users": [{"name": "redoubt-site", "passwordSecretName": "a"}]}, "reserved"),
        ({}, {"autoscaling": {"shards": {"min": 1, "max": 3}}}, "Recommend"),
    ],
)
def test_a_mistake_is_named(sites, rest, message):
    [found] = read_spec({"sites": SITES | sites, **rest}).messages
    assert message in found


def planned(secrets, *, is_supported=True, is_ca_refused=False, lacks="", **spec):
    """Return the site directives of each member, and the blockers."""
    world = running({"shards": 1})
    seen = world.observe()
    known = dict.fromkeys(DIRECTIVES if is_supported else (), "")
    known.pop(lacks, None)
    members = tuple(replace(one, config={**one.config, **known}) for one in seen.members)
    refusals = tuple(
        ConfigRefusal(one.pod_uid, (("site-ca-cert", "PEM"),), "ERR site-ca-cert contains no PEM certificate")
        for one in members
        if is_ca_refused
    )
    seen = replace(seen, members=members, site_secrets=secrets, refusals=refusals)
    wanted = plan(read_spec({"shards": 1, "sites": SITES, **spec}), seen, world.now_s)
    joins = [one for one in wanted.actions if isinstance(one, JoinSite)]
    return joins, {one["reason"] for one in wanted.status["blockers"]}


def test_the_password_goes_with_its_ca_in_one_command():
    joins, _ = planned(SECRETS)
    assert [(dict(one.directives)["site-ca-cert"], one.password) for one in joins] == [("PEM", "digest")] * 2
    assert dict(joins[0].directives)["site-members"] == "us=[fd00::1]:6379"


@pytest.mark.parametrize(
    ("secrets", "options"),
    [
        (replace(SECRETS, ca_bundle="", ca_problem="does not exist"), {}),
        (SiteSecrets(password_problem="does not exist"), {}),
        (SECRETS, {"is_ca_refused": True}),
        (SECRETS, {"sites": SITES | {"caSecretName": "demo-ca"}}),
    ],
)
def test_a_member_learns_its_site_but_no_password_while_a_secret_is_unusable(secrets, options):
    joins, blockers = planned(secrets, **options)
    assert [(dict(one.directives)["site-name"], one.password) for one in joins] == [("eu", "")] * 2
    assert "site-ca-cert" not in dict(joins[0].directives)
    assert "SiteSecretUnusable" in blockers


def test_a_cluster_with_tls_sends_no_password_before_it_has_a_ca():
    joins, _ = planned(SiteSecrets(password_digest="digest"), tls={"mode": "Required"})
    assert [one.password for one in joins] == ["", ""]


def test_an_older_server_gets_no_site_directive():
    joins, blockers = planned(SECRETS, is_supported=False)
    assert (joins, "SitesUnsupported" in blockers) == ([], True)


def test_the_password_is_observed_as_a_digest_and_never_tried_in_a_login():
    assert directives_of([b"site-password", b"secret"]) == {"site-password": digest_of("secret")}
    keyring = Keyring(["own"])
    assert (keyring.password(keyring.add_unlisted("secret")), list(keyring)) == ("secret", ["own"])


def status_with(master_fields, sites_before, *, has_master=True):
    """Return the status of site eu when its members report these fields."""
    world = running({"shards": 1})
    seen = world.observe()
    fields = {"site_name": "eu", "site_has_data": True, **master_fields}
    members = [replace(one, status=replace(one.status, **fields)) for one in seen.members]
    members = [one for one in members if has_master or one.status.role != "master"]
    seen = replace(seen, members=tuple(members), status={**seen.status, "sites": sites_before})
    return plan(read_spec({"shards": 1, "sites": SITES}), seen, world.now_s).status


def test_a_standby_that_answers_loading_is_not_ready():
    status = status_with({"site_epoch": 1, "site_primary": "us", "site_dataset_dropped": True}, {})
    assert (status["conditions"][0]["status"], status["conditions"][0]["reason"]) == (
        "False",
        "SiteResyncing",
    )


@pytest.mark.parametrize(("has_master", "result"), [(True, "Done"), (False, "Accepted")])
def test_a_promotion_is_done_only_when_every_shard_serves(has_master, result):
    fields = {"site_epoch": 2, "site_primary": "eu", "site_forced": True, "site_role": "primary"}
    request = {"request": "1", "result": "Accepted", "at": "2100-01-01T00:00:00Z"}
    status = status_with(fields, {"lastPromotion": request}, has_master=has_master)
    assert status["sites"]["lastPromotion"]["result"] == result


def test_a_mistake_in_another_field_does_not_hold_back_the_primary_site():
    _, origin = spec_in_effect({"spec": {"shards": 1, "sites": SITES}})
    schedule = {"sleep": "0 20 * * *", "wake": "0 7 * * *", "timeZone": "Europe/Berlinn"}
    edited = {"shards": 2, "sites": SITES | {"primary": "us"}, "hibernationSchedule": schedule}
    spec, origin = spec_in_effect({"spec": edited, "status": {"lastValidSpec": origin.text}})
    assert "timeZone" in origin.faults[0]
    assert (spec.sites.primary, spec.shards) == ("us", 1)


@pytest.mark.parametrize("is_wanted", [False, True])
def test_a_server_without_redirection_still_joins_its_site(is_wanted):
    joins, blockers = planned(SECRETS, lacks="site-redirect", sites=SITES | {"redirectClients": is_wanted})
    assert ["site-redirect" in dict(one.directives) for one in joins] == [False, False]
    assert ("RedirectUnsupported" in blockers) is is_wanted

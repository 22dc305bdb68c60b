# Two rules of the kind that AKS Automatic enforces. testbed/gatekeeper.py loads them.
apiVersion: config.gatekeeper.sh/v1alpha1
kind: Config
metadata: {name: config, namespace: gatekeeper-system}
spec:
  sync:
    syncOnly: [{group: "", version: v1, kind: Service}]
---
apiVersion: templates.gatekeeper.sh/v1
kind: ConstraintTemplate
metadata: {name: uniqueselectors}
spec:
  crd: {spec: {names: {kind: UniqueSelectors}}}
  targets:
    - target: admission.k8s.gatekeeper.sh
      rego: |
        package uniqueselectors

        # The inventory is a cache, so a selector stays taken for a moment after its Service has changed.
        violation[{"msg": message}] {
          service := input.review.object
          service.kind == "Service"
          twin := data.inventory.namespace[namespace].v1.Service[name]
          [namespace, name] != [input.review.namespace, service.metadata.name]
          twin.spec.selector == service.spec.selector
          message := sprintf("Service %s has the same selector", [name])
        }
---
apiVersion: templates.gatekeeper.sh/v1
kind: ConstraintTemplate
metadata: {name: requiredprobes}
spec:
  crd: {spec: {names: {kind: RequiredProbes}}}
  targets:
    - target: admission.k8s.gatekeeper.sh
      rego: |
        package requiredprobes

        violation[{"msg": message}] {
          input.review.object.kind == "Pod"
          container := input.review.object.spec.containers[_]
          probe := ["readinessProbe", "livenessProbe"][_]
          not container[probe]
          message := sprintf("container %s has no %s", [container.name, probe])
        }
---
apiVersion: constraints.gatekeeper.sh/v1beta1
kind: UniqueSelectors
metadata: {name: unique-selectors}
spec:
  match: {kinds: [{apiGroups: [""], kinds: [Service]}]}
---
apiVersion: constraints.gatekeeper.sh/v1beta1
kind: RequiredProbes
metadata: {name: required-probes}
spec:
  match: {kinds: [{apiGroups: [""], kinds: [Pod]}]}

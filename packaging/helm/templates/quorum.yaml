{{- if not .Values.externalServers.addresses }}
# The API server applies this to Helm, to a rollback and to kubectl alike. serai-operator keeps the annotations current.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: serai-quorum}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [serai-server]
  matchConditions:
    - name: has-fewer-servers
      expression: >-
        request.namespace == {{ quote .Release.Namespace }} && object.spec.?replicas.orValue(0) > 0
        && object.spec.replicas < oldObject.spec.?replicas.orValue(0)
  variables:
    - {name: notes, expression: "oldObject.metadata.?annotations.orValue({})"}
    - name: isRepair
      expression: '!(object.metadata.?annotations.?repair.orValue("") in ["", string(variables.notes.?repair.orValue(""))])'
  validations:
    - expression: request.kind.kind == "StatefulSet"
      message: >-
        a scale request can't be checked against the quorum: lower servers.replicas in the chart's values, or patch spec.replicas
    - expression: >-
        request.kind.kind != "StatefulSet" || variables.isRepair || object.spec.replicas >= 3
        || object.spec.template == oldObject.spec.template
      message: this restarts the servers while their number falls below 3, so it could lose the quorum. Make these changes one after the other
    - expression: >-
        request.kind.kind != "StatefulSet" || variables.isRepair
        || !(string(object.spec.replicas) in variables.notes[?"unsafe-replicas"].orValue("").split(","))
        && oldObject.status.?readyReplicas.orValue(0) >= int(variables.notes[?"healthy-servers"].orValue("0"))
      message: >-
        too few of the remaining servers are healthy, so this would lose the quorum: run serai doctor, and repair them first
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: serai-quorum}
spec: {policyName: serai-quorum, validationActions: [Deny]}
{{- end }}

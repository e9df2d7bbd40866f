{{- if .Values.mesh.enabled }}
{{- $namespace := quote .Release.Namespace }}
{{- $labels := include "serai.labels" "controller" }}
# The controller fills this Secret and the webhook's caBundle. Helm keeps fields that the chart does not name.
apiVersion: v1
kind: Secret
metadata: {name: serai-webhook, namespace: {{ $namespace }}}
type: Opaque
---
# `helm uninstall` prints no notes, but it names the objects that it keeps. A hook's Job could block it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: without-{{ .Release.Name }}-annotated-pods-get-no-sidecar
  namespace: {{ $namespace }}
  annotations: {helm.sh/resource-policy: keep}
data:
  warning: While the chart is not installed, a pod with connect-inject starts without a sidecar, and accepts all callers.
---
apiVersion: v1
kind: Service
metadata:
  name: serai-controller
  namespace: {{ $namespace }}
  labels: {{ $labels }}
  annotations: {consul.hashicorp.com/service-sync: "false"}
spec:
  selector: {{ $labels }}
  ports: [{name: webhook, port: 443, targetPort: 8443}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: serai}
webhooks:
  - name: serai-controller.{{ .Release.Namespace }}.svc
    clientConfig:
      service: {name: serai-controller, namespace: {{ $namespace }}, port: 443, path: /inject}
    rules: [{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE], scope: Namespaced}]
    # Each value but a clear no reaches the controller, which refuses a misspelt one.
    matchConditions:
      - name: asks-for-a-sidecar
        expression: >-
          !(object.metadata.?annotations[?"consul.hashicorp.com/connect-inject"].orValue("false")
          in ["false", "False", "FALSE", "f", "F", "0"])
    failurePolicy: Fail
    sideEffects: NoneOnDryRun
    reinvocationPolicy: IfNeeded
    admissionReviewVersions: [v1]
    timeoutSeconds: 10
  # This one only warns in kubectl: of the templates of workloads, and of pods that may have misspelt connect-inject.
  - name: advice.serai-controller.{{ .Release.Namespace }}.svc
    clientConfig:
      service: {name: serai-controller, namespace: {{ $namespace }}, port: 443, path: /inject}
    rules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}
      - {apiGroups: [apps], apiVersions: [v1], resources: [deployments, statefulsets, daemonsets], operations: [CREATE, UPDATE]}
      - {apiGroups: [batch], apiVersions: [v1], resources: [jobs, cronjobs], operations: [CREATE, UPDATE]}
    matchConditions:
      - name: has-annotations
        expression: >-
          [object.?metadata.?annotations, object.spec.?template.?metadata.?annotations,
          object.spec.?jobTemplate.?spec.?template.?metadata.?annotations]
          .exists(found, found.orValue({}).exists(name, name.startsWith("consul.hashicorp.com/")))
      - name: is-left-by-the-first-webhook
        expression: >-
          request.kind.kind != "Pod" || !object.metadata.?annotations[?"consul.hashicorp.com/connect-inject"].hasValue()
    failurePolicy: Ignore
    sideEffects: None
    admissionReviewVersions: [v1]
    timeoutSeconds: 2
  {{- if ne (include "serai.resources" .) "off" }}
  # This one changes nothing. The controller checks each resource again, so it may fail open.
  - name: resources.serai-controller.{{ .Release.Namespace }}.svc
    clientConfig:
      service: {name: serai-controller, namespace: {{ $namespace }}, port: 443, path: /check}
    rules:
      - apiGroups: [consul.hashicorp.com]
        apiVersions: [v1alpha1]
        operations: [CREATE, UPDATE]
        resources:
          {{- range .Files.Get "resources.json" | fromJsonArray }}
          - {{ .plural }}
          {{- end }}
    failurePolicy: Ignore
    sideEffects: None
    admissionReviewVersions: [v1]
    timeoutSeconds: 5
  {{- end }}
{{- end }}

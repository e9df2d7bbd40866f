{{- $namespace := quote .Release.Namespace }}
{{- $labels := include "serai.labels" "operator" }}
{{- $external := .Values.externalServers }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: serai-operator, namespace: {{ $namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: serai-operator, namespace: {{ $namespace }}}
rules:
  - {apiGroups: [""], resources: [secrets, configmaps, events], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [serai-ca, serai-operator], verbs: [get, patch]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [serai-dns, serai-metrics, serai-resources], verbs: [get, patch]}
  {{- if $external.addresses }}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ quote $external.aclTokenSecret }}], verbs: [get]}
  {{- else }}
  - {apiGroups: [""], resources: [secrets], resourceNames: [serai-keys, serai-admin], verbs: [get, patch]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: [data-serai-server-0], verbs: [get]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [serai-server], verbs: [get, patch]}
  {{- end }}
---
{{ include "serai.binding" (list . "Role" "serai-operator") }}
---
# The uid of kube-system tells this Kubernetes from others.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: serai-operator}
rules: [{apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}]
---
{{ include "serai.binding" (list . "ClusterRole" "serai-operator") }}
---
# The operator notes here that it has set up access.
apiVersion: v1
kind: ConfigMap
metadata: {name: serai-operator, namespace: {{ $namespace }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: serai-operator, namespace: {{ $namespace }}, labels: {{ $labels }}}
spec:
  replicas: 1
  # Two pods with different values would undo each other's work.
  strategy: {type: Recreate}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      {{- include "serai.podMetadata" (list "operator" (.Values.controller | default dict) dict) | nindent 6 }}
    spec:
      serviceAccountName: serai-operator
      {{- include "serai.pod" . | nindent 6 }}
      containers:
        - name: serai
          {{- include "serai.container" . | nindent 10 }}
          command: [serai, kubernetes, operator]
          args:
            - -release-namespace={{ .Release.Namespace }}
            - -cluster-name={{ .Values.clusterName }}
            - -datacenter={{ .Values.datacenter }}
            - -address=https://serai-{{ if $external.addresses }}agent{{ else }}api{{ end }}.{{ .Release.Namespace }}.svc:8501
            {{- if $external.addresses }}
            - {{ print "-external-ca=" $external.ca | quote }}
            - {{ print "-token-secret=" $external.aclTokenSecret | quote }}
            {{- end }}
            - -sync={{ .Values.sync.enabled }}
            - -resources={{ ne (include "serai.resources" .) "off" }}
            - -has-gateway={{ not (empty (include "serai.gateways" .)) }}
            - -token-lifetime={{ .Values.tokenLifetime }}
            - -jwks-url={{ include "serai.jwksURL" . }}
            {{- if ne .Values.issuer.ca "system" }}
            - -jwks-ca=$(ISSUER_CA)
            {{- end }}
            {{- if .Values.mesh.enabled }}
            - '-names={{ include "serai.names" . }}'
            {{- end }}
            - -revision={{ .Release.Revision }}
            - -port=8080
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            {{- include "serai.issuerCA" . | nindent 12 }}
          readinessProbe: {httpGet: {port: 8080, path: /ready}, periodSeconds: 2, timeoutSeconds: 3}
          resources: {{ include "serai.jobResources" . }}

{{- /* Pods need the Job serai-keys. No pod's readiness needs serai-access, so `--wait` can't block it. */}}
{{- $namespace := quote .Release.Namespace }}
{{- $labels := include "serai.labels" "setup" }}
{{- $external := .Values.externalServers }}
{{- $before := "pre-install,pre-upgrade,pre-rollback" }}
{{- $after := "post-install,post-upgrade,post-rollback" }}
{{- $hook := dict "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $job := merge (dict "helm.sh/hook-weight" "1" "helm.sh/hook-output-log-policy" "hook-failed") $hook }}
{{- $rights := merge (dict "helm.sh/hook" (print $before "," $after)) $hook | toJson }}
# These permissions exist only while a Job needs them.
apiVersion: v1
kind: ServiceAccount
metadata: {name: serai-setup, namespace: {{ $namespace }}, annotations: {{ $rights }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: serai-setup, namespace: {{ $namespace }}, annotations: {{ $rights }}}
rules:
  - {apiGroups: [""], resources: [secrets, configmaps], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [serai-keys, serai-admin, serai-dns], verbs: [get, patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [serai-ca], verbs: [get, patch]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: [data-serai-server-0], verbs: [get]}
---
{{ include "serai.binding" (list . "Role" "serai-setup") }}
  annotations: {{ $rights }}
---
# The uid of kube-system tells this Kubernetes from others.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: serai-setup}
rules: [{apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}]
---
{{ include "serai.binding" (list . "ClusterRole" "serai-setup") }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: serai-keys
  namespace: {{ $namespace }}
  annotations: {{ merge (dict "helm.sh/hook" $before) $job | toJson }}
spec:
  # The commands retry by themselves.
  backoffLimit: 0
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      serviceAccountName: serai-setup
      restartPolicy: Never
      {{- include "serai.pod" . | nindent 6 }}
      containers:
        - name: serai
          {{- include "serai.container" . | nindent 10 }}
          command: [serai, kubernetes, keys]
          args:
            - -release-namespace={{ .Release.Namespace }}
            {{- with $external.ca }}
            - {{ print "-external-ca=" . | quote }}
            {{- end }}
          resources: {{ include "serai.jobResources" $ }}
{{- /* Helm skips the later Job if the rollout takes too long. The early one gives way if the servers are down. */}}
{{- range $name, $when := dict "serai-access-early" "pre-upgrade,pre-rollback" "serai-access" $after }}
{{- with $ }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  annotations: {{ merge (dict "helm.sh/hook" $when "helm.sh/hook-weight" "2") $job | toJson }}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      serviceAccountName: serai-setup
      restartPolicy: Never
      {{- include "serai.pod" . | nindent 6 }}
      containers:
        - name: serai
          {{- include "serai.container" . | nindent 10 }}
          command: [serai, kubernetes, access]
          args:
            - -release-namespace={{ .Release.Namespace }}
            - -cluster-name={{ .Values.clusterName }}
            - -http-addr=https://serai-{{ if $external.addresses }}agent{{ else }}api{{ end }}.{{ .Release.Namespace }}.svc:8501
            - -ca-file=/serai/ca.pem
            - -token-file=/serai/token
            - -own-servers={{ empty $external.addresses }}
            - -early={{ ne $when $after }}
            - -sync={{ .Values.sync.enabled }}
            - -token-lifetime={{ .Values.tokenLifetime }}
            - -jwks-url={{ include "serai.jwksURL" . }}
            {{- if ne .Values.issuer.ca "system" }}
            - -jwks-ca=$(ISSUER_CA)
            {{- end }}
            {{- if .Values.mesh.enabled }}
            - '-names={{ include "serai.names" . }}'
            {{- end }}
          env:
            {{- include "serai.issuerCA" . | nindent 12 }}
          resources: {{ include "serai.jobResources" $ }}
          volumeMounts: [{name: login, mountPath: /serai}]
      volumes:
        - name: login
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ $external.aclTokenSecret | default "serai-admin" | quote }}, items: [{key: token, path: token}]}
              - configMap: {name: serai-ca}
{{- end }}
{{- end }}

{{- /* A node pulls an image only after its old agent has stopped. These hooks fetch a new image before that. */}}
{{- $agents := lookup "apps/v1" "DaemonSet" .Release.Namespace "serai-agent" }}
{{- $old := dig "spec" "template" "spec" "containers" (list (dict "image" "")) $agents | first }}
{{- if and $agents (ne $old.image (include "serai.image" .)) (ne (int .Values.repairRevision) .Release.Revision) }}
{{- $namespace := quote .Release.Namespace }}
{{- $labels := include "serai.labels" "pull" }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-weight" "-2" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: serai-pull, namespace: {{ $namespace }}, annotations: {{ toJson $hook }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: serai-pull, annotations: {{ toJson $hook }}}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [serai-pull], verbs: [get]}
---
{{ include "serai.binding" (list . "ClusterRole" "serai-pull") }}
  annotations: {{ toJson $hook }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: serai-pull, namespace: {{ $namespace }}, annotations: {{ toJson $hook }}}
spec:
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      automountServiceAccountToken: false
      tolerations: [{operator: Exists}]
      # The pod of a dead node goes away too.
      terminationGracePeriodSeconds: 0
      {{- include "serai.pod" . | nindent 6 }}
      containers:
        - name: serai
          {{- include "serai.container" . | nindent 10 }}
          command: [serai, kubernetes, pull]
          resources: {requests: {cpu: "0", memory: "0"}, limits: {{ ((.Values.jobs).resources).limits | default dict | toJson }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: serai-pull
  namespace: {{ $namespace }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "-1") $hook | toJson }}
spec:
  backoffLimit: 0
  # The log of a failure stays for this long.
  ttlSecondsAfterFinished: 600
  # With a wrong image, this Job can't start either.
  activeDeadlineSeconds: 280
  template:
    metadata: {labels: {{ include "serai.labels" "setup" }}}
    spec:
      serviceAccountName: serai-pull
      restartPolicy: Never
      {{- include "serai.pod" . | nindent 6 }}
      containers:
        - name: serai
          {{- include "serai.container" . | nindent 10 }}
          command: [serai, kubernetes, pull, -release-namespace={{ .Release.Namespace }}]
          resources: {{ include "serai.jobResources" $ }}
{{- end }}

{{- /* A wrong key in `config` stops Helm, before it stops a server or an agent. */}}
{{- range $role := empty .Values.externalServers.addresses | ternary (list "server" "agent") (list "agent") }}
{{- with (get $.Values (print $role "s")).config }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* Rendered manifests have no hooks, and a Job can't change. So another content needs another name. */}}
  {{- $isRendered := empty (lookup "v1" "Namespace" "" "kube-system") }}
  name: serai-validate-{{ $role }}s{{ if $isRendered }}-{{ list $.Chart.Version $.Values | toJson | sha256sum | trunc 8 }}{{ end }}
  namespace: {{ quote $.Release.Namespace }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels: {{ include "serai.labels" "setup" }}
      annotations:
        base: '{"data_dir": "/var/lib/serai"}'
        chart: {{ include (printf "serai.%sConfiguration" $role) $ | fromYaml | toJson | quote }}
        values: {{ toJson . | quote }}
    spec:
      automountServiceAccountToken: false
      restartPolicy: Never
      {{- include "serai.pod" $ | nindent 6 }}
      containers:
        - name: serai
          {{- include "serai.container" $ | nindent 10 }}
          command: [serai, validate, /serai]
          resources: {{ include "serai.jobResources" $ }}
          volumeMounts: [{name: configuration, mountPath: /serai}]
      volumes:
        - name: configuration
          downwardAPI:
            items:
              {{- range list "base" "chart" "values" }}
              - {path: {{ . }}.json, fieldRef: {fieldPath: "metadata.annotations['{{ . }}']"}}
              {{- end }}
{{- end }}
{{- end }}

{{- define "serai.image" -}}
{{ .Values.image | default (printf "docker.io/library/serai:%s" .Chart.AppVersion) }}
{{- end }}

{{- define "serai.names" -}}
{{ .Values.names | default dict | toJson }}
{{- end }}

{{- define "serai.jwksURL" -}}
{{ .Values.issuer.jwksURL | default "https://kubernetes.default.svc/openid/v1/jwks" }}
{{- end }}

{{/* Takes the component. */}}
{{- define "serai.labels" -}}
{app.kubernetes.io/name: serai, app.kubernetes.io/component: {{ . }}}
{{- end }}

{{/* The metadata of a component's pods. Takes a list: the component, its values, and the chart's annotations. */}}
{{- define "serai.podMetadata" -}}
{{- $values := index . 1 -}}
labels: {{ merge (include "serai.labels" (index . 0) | fromYaml) ($values.podLabels | default dict) | toJson }}
{{- with merge (index . 2) ($values.podAnnotations | default dict) }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Takes a list from the values. Its items continue a list of the chart. */}}
{{- define "serai.items" -}}
{{- range . }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* `--reuse-values` leaves out the values that an older chart did not have. So newer ones have their default here, too. */}}
{{- define "serai.jobResources" -}}
{{ (.Values.jobs).resources | default (dict "requests" (dict "cpu" "50m" "memory" "32Mi")) | toJson }}
{{- end }}

{{/* Service links would add variables that begin with SERAI_. */}}
{{- define "serai.pod" -}}
enableServiceLinks: false
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") (.nodeSelector | default dict) | toJson }}
securityContext:
  runAsNonRoot: true
  runAsUser: 8300
  runAsGroup: 8300
  fsGroup: 8300
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "serai.container" -}}
image: {{ include "serai.image" . | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/* Doctor finds a node's pod by its meta. */}}
{{- define "serai.nodeMeta" -}}
- -node-meta=k8s-namespace:{{ .Release.Namespace }}
- -node-meta=k8s-pod:$(POD_NAME)
- -node-meta=k8s-node:$(NODE_NAME)
{{- end }}

{{- define "serai.serving" -}}
readinessProbe:
  httpGet: {scheme: HTTPS, port: 8501, path: /v1/agent/ready}
  periodSeconds: 2
  timeoutSeconds: 3
  failureThreshold: 5
{{- end }}

{{/* Takes the component. The pods share a node only if they must. */}}
{{- define "serai.spread" -}}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
      - weight: 100
        podAffinityTerm:
          topologyKey: {{ . }}
          labelSelector: {matchLabels: {{ include "serai.labels" $ }}}
      {{- end }}
{{- end }}

{{- define "serai.issuerCA" -}}
- name: ISSUER_CA
  {{- if .Values.issuer.ca }}
  value: {{ quote .Values.issuer.ca }}
  {{- else }}
  valueFrom: {configMapKeyRef: {name: kube-root-ca.crt, key: ca.crt}}
  {{- end }}
{{- end }}

{{/* Gives a role to the service account of the same name. Takes a list: the chart, the role's kind, the name. */}}
{{- define "serai.binding" -}}
{{- $namespace := (index . 0).Release.Namespace | quote -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ index . 1 }}Binding
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ index . 1 }}, name: {{ index . 2 }}}
subjects: [{kind: ServiceAccount, name: {{ index . 2 }}, namespace: {{ $namespace }}}]
metadata:
  name: {{ index . 2 }}
  {{- if eq (index . 1) "Role" }}
  namespace: {{ $namespace }}
  {{- end }}
{{- end }}

{{/* `install`, `existing` or `off`. CRDs of another owner mean that Consul's controller may still use them. */}}
{{- define "serai.resources" -}}
{{- $mode := .Values.mesh.enabled | ternary (.Values.mesh.resources | default "install") "off" }}
{{- if eq $mode "install" }}
  {{- with lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" "servicedefaults.consul.hashicorp.com" }}
    {{- if ne (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "serai" }}{{ $mode = "off" }}{{ end }}
  {{- end }}
{{- end }}
{{- $mode }}
{{- end }}

{{/* The number of mesh gateways, or nothing. */}}
{{- define "serai.gateways" -}}
{{ (.Values.meshGateway).replicas | default "" }}
{{- end }}

{{/* A Service for other sites, without its ports. Takes a list: the chart, the name, the pods' labels, the values. */}}
{{- define "serai.entrance" -}}
{{- $values := index . 3 | default dict -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ index . 1 }}
  namespace: {{ (index . 0).Release.Namespace | quote }}
  labels: {{ index . 2 }}
  annotations: {{ merge (dict "consul.hashicorp.com/service-sync" "false") ($values.annotations | default dict) | toJson }}
spec:
  type: {{ $values.type | default "LoadBalancer" }}
  {{- with $values.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{ index . 2 }}
{{- end }}

{{/* Serai's configuration, as YAML. Plain HTTP stays on the pod's loopback, for `kubectl exec`. */}}

{{- define "serai.serverConfiguration" -}}
{{- $namespace := .Release.Namespace -}}
server: true
datacenter: {{ quote .Values.datacenter }}
data_dir: /var/lib/serai
retry_join: [serai-server.{{ $namespace }}.svc]
join_token_file: /serai/join/token
addresses: {https: 0.0.0.0}
ports: {https: 8501, dns: -1}
acl: {enabled: true, default_policy: deny}
ui_config: {enabled: true}
auto_encrypt:
  dns_san:
    - serai-api.{{ $namespace }}.svc
    - serai-api.{{ $namespace }}.svc.{{ .Values.clusterDomain | default "cluster.local" }}
    - serai-server.{{ $namespace }}.svc
auto_config:
  authorization:
    enabled: true
    static:
      jwks_url: {{ include "serai.jwksURL" . | quote }}
      jwt_supported_algs: [RS256, ES256, ES384, ES512]
      bound_audiences: [serai-nodes]
      claim_mappings: {/kubernetes.io/node/name: node, sub: sub}
      claim_assertions:
        - value.node == "${node}"
        - value.sub == "system:serviceaccount:{{ $namespace }}:serai-agent"
{{- end }}

{{- define "serai.agentConfiguration" -}}
datacenter: {{ quote .Values.datacenter }}
retry_join: {{ .Values.externalServers.addresses | default (list (printf "serai-server.%s.svc" .Release.Namespace)) | toJson }}
leave_on_terminate: false
# An autoscaler removes nodes for good.
advertise_reconnect_timeout: 1h
# A replaced token for DNS needs no restart.
auto_reload_config: true
addresses: {https: 0.0.0.0, grpc_tls: 0.0.0.0, dns: 0.0.0.0}
ports: {https: 8501, grpc_tls: 8503}
acl: {enabled: true, default_policy: deny}
auto_encrypt:
  dns_san: [serai-agent.{{ .Release.Namespace }}.svc]
{{- if .Values.externalServers.joinTokenSecret }}
join_token_file: /serai/join/token
{{- else }}
auto_config: {enabled: true, intro_token_file: /serai/join/token}
tls: {internal_rpc: {ca_file: /serai/join/ca.pem}}
{{- end }}
{{- end }}

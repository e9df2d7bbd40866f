{{- with .Values.externalServers }}
  {{- if and .addresses (not (and .ca .aclTokenSecret $.Values.issuer.jwksURL)) }}
    {{- fail "externalServers.addresses needs externalServers.ca, externalServers.aclTokenSecret and issuer.jwksURL" }}
  {{- else if and (not .addresses) (or .ca .aclTokenSecret .joinTokenSecret) }}
    {{- fail "externalServers needs addresses" }}
  {{- end }}
{{- end }}
{{- if and (include "serai.gateways" .) (not .Values.mesh.enabled) }}
  {{- fail "meshGateway.replicas needs mesh.enabled" }}
{{- end }}
{{- if hasKey (.Values.names | default dict) .Release.Namespace }}
  {{- fail "names lists the namespace of the release. Pods there can read Serai's keys: give Serai a namespace of its own" }}
{{- end }}
{{- /* The other checks compare with what runs. */}}
{{- $namespace := .Release.Namespace }}
{{- if and (not .Values.mesh.enabled) (lookup "admissionregistration.k8s.io/v1" "MutatingWebhookConfiguration" "" "serai") }}
  {{- range (lookup "v1" "Pod" "" "").items }}
    {{- if dig "metadata" "labels" "consul.hashicorp.com/connect-inject-status" "" . }}
      {{- fail (printf "mesh.enabled is false, but the pod %s/%s has a sidecar. It would miss changed intentions, and its successor would accept all callers. Remove connect-inject from all pods first" .metadata.namespace .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with lookup "apps/v1" "DaemonSet" $namespace "serai-agent" }}
  {{- range $key, $old := pick .metadata.annotations "datacenter" "clusterName" }}
    {{- if ne $old (get $.Values $key) }}
      {{- fail (printf "%s is %s, and an upgrade can't change it: running pods and stored data have this name" $key $old) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" $namespace "serai-server" }}
  {{- $old := int .spec.replicas }}
  {{- $new := empty $.Values.externalServers.addresses | ternary (int $.Values.servers.replicas) 0 }}
  {{- /* The operator says which numbers are unsafe. */}}
  {{- $unsafe := dig "metadata" "annotations" "unsafe-replicas" "unknown" . }}
  {{- $isOutdated := lt (dig "status" "readyReplicas" 0 . | int) (dig "metadata" "annotations" "healthy-servers" "0" . | int) }}
  {{- if and (lt $new $old) (ne (int $.Values.repairRevision) $.Release.Revision) }}
    {{- if or (eq $unsafe "unknown") (eq $new 0) }}
      {{- if not (and (ge $new 3) (eq $new (sub $old 1 | int)) (eq $old (dig "status" "readyReplicas" 0 . | int))) }}
        {{- fail (printf "going from %d to %d servers could lose the quorum. Upgrade with the present servers.replicas first" $old $new) }}
      {{- end }}
    {{- else if or $isOutdated (has (toString $new) (splitList "," $unsafe)) }}
      {{- fail (printf "with servers.replicas %d, too few of the remaining servers are healthy for a quorum. Run serai doctor, and repair them first" $new) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- /* A first installation whose operator has never run has claims, but no data. */}}
{{- if and (not .Values.externalServers.addresses) (lookup "v1" "PersistentVolumeClaim" $namespace "data-serai-server-0") (or (lookup "v1" "ConfigMap" $namespace "serai-ca") (not (lookup "apps/v1" "StatefulSet" $namespace "serai-server"))) }}
  {{- if not (lookup "v1" "Secret" $namespace "serai-keys") }}
    {{- fail "the servers have volumes, but the Secret serai-keys is missing. Create it with a server's join token under `token`. To discard the data, uninstall, and delete the claims data-serai-server-N and the ConfigMap serai-ca" }}
  {{- else if not (lookup "v1" "Secret" $namespace "serai-admin") }}
    {{- fail "the servers have volumes, but the Secret serai-admin is missing. Create it with a management token under `token`. A server that still runs makes one: kubectl exec serai-server-0 -- serai acl token create -policy-name global-management" }}
  {{- end }}
{{- end }}

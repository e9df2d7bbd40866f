{{- with .Values.externalServers }}
  {{- if and .addresses (not (and .ca .aclTokenSecret $.Values.issuer.jwksURL)) }}
    {{- fail "externalServers.addresses needs externalServers.ca, externalServers.aclTokenSecret and issuer.jwksURL" }}
  {{- else if and (not .addresses) (or .ca .aclTokenSecret .joinTokenSecret) }}
    {{- fail "externalServers needs addresses" }}
  {{- end }}
{{- end }}
{{- if hasKey (.Values.names | default dict) .Release.Namespace }}
  {{- fail "names lists the namespace of the release. Pods there can read Serai's keys: give Serai a namespace of its own" }}
{{- end }}

{{- if and (ne .Values.issuer.ca "system") (hasSuffix "/openid/v1/jwks" (include "serai.jwksURL" .)) }}
# Servers fetch the API server's public keys without credentials.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: serai-issuer}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:service-account-issuer-discovery"}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:unauthenticated"}]
{{- end }}

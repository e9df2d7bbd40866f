{{- $url := include "serai.jwksURL" . }}
{{- if and (ne .Values.issuer.ca "system") (hasSuffix "/openid/v1/jwks" $url) (ne $url "https://kubernetes.default.svc/openid/v1/jwks") }}
# Servers show their service account only to the API server's name inside Kubernetes. At other URLs they are anonymous.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: serai-issuer}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:service-account-issuer-discovery"}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:unauthenticated"}]
{{- end }}

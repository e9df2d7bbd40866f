# Prometheus reads the metrics of each node.
agent_prefix "" { policy = "read" }

# It finds nodes and Envoys in the catalog.
node_prefix "" { policy = "read" }
service_prefix "" { policy = "read" }

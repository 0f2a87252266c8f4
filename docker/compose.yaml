# A five-node cluster on one machine. Clients can use any node: 127.0.0.1:11211 to 11215. Run from this directory:
#
#   sudo ../scripts/compose-secrets                           # run once; asks for the password of the client user "app"
#   docker compose up --build --detach                        # the nodes
#   docker compose --profile metrics up --build --detach      # and Prometheus (127.0.0.1:9090), Grafana (127.0.0.1:3000)
name: kiln

x-settings: &settings
  KILN_JOIN: kiln1:21211,kiln2:21211,kiln3:21211,kiln4:21211,kiln5:21211
  KILN_BOOTSTRAP_EXPECT: "5"
  KILN_DATA_DIR: /var/lib/kiln
  KILN_CLUSTER_KEY_FILE: /run/secrets/cluster_key
  KILN_AUTH_FILE: /run/secrets/users
  KILN_MEMORY_LIMIT: "64"

x-node: &node
  image: kiln
  restart: unless-stopped
  # Gives a stopping node time to hand off its items.
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  secrets: [cluster_key, users]

# The ports below are local only. Before you expose 11211 to 11215 to a network, also set KILN_TLS_CERT (see
# docs/operating/security.md). Keep 31211 to 31215 local, because they show key names and use plain HTTP until then.
services:
  kiln1:
    <<: *node
    # This service builds the image for all nodes.
    build:
      context: ..
      dockerfile: docker/Dockerfile
    environment:
      <<: *settings
      KILN_NODE_NAME: kiln1
      KILN_ADVERTISE: kiln1
    ports: ["127.0.0.1:11211:11211", "127.0.0.1:31211:31211"]
    volumes: ["kiln1:/var/lib/kiln"]

  kiln2:
    <<: *node
    environment:
      <<: *settings
      KILN_NODE_NAME: kiln2
      KILN_ADVERTISE: kiln2
    ports: ["127.0.0.1:11212:11211", "127.0.0.1:31212:31211"]
    volumes: ["kiln2:/var/lib/kiln"]

  kiln3:
    <<: *node
    environment:
      <<: *settings
      KILN_NODE_NAME: kiln3
      KILN_ADVERTISE: kiln3
    ports: ["127.0.0.1:11213:11211", "127.0.0.1:31213:31211"]
    volumes: ["kiln3:/var/lib/kiln"]

  kiln4:
    <<: *node
    environment:
      <<: *settings
      KILN_NODE_NAME: kiln4
      KILN_ADVERTISE: kiln4
    ports: ["127.0.0.1:11214:11211", "127.0.0.1:31214:31211"]
    volumes: ["kiln4:/var/lib/kiln"]

  kiln5:
    <<: *node
    environment:
      <<: *settings
      KILN_NODE_NAME: kiln5
      KILN_ADVERTISE: kiln5
    ports: ["127.0.0.1:11215:11211", "127.0.0.1:31215:31211"]
    volumes: ["kiln5:/var/lib/kiln"]

  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [metrics]
    ports: ["127.0.0.1:9090:9090"]
    secrets: [prometheus_password]
    volumes: ["./prometheus:/etc/prometheus:ro", "prometheus:/prometheus"]

  grafana:
    image: grafana/grafana:12.1.0
    profiles: [metrics]
    ports: ["127.0.0.1:3000:3000"]
    environment:
      # Viewing needs no password; editing does.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/kiln.json
    volumes:
      - "./grafana:/var/lib/grafana/dashboards:ro"
      - "./grafana/provisioning:/etc/grafana/provisioning:ro"

secrets:
  cluster_key:
    file: ./secrets/cluster.key
  users:
    file: ./secrets/users
  prometheus_password:
    file: ./secrets/prometheus.password

volumes:
  kiln1:
  kiln2:
  kiln3:
  kiln4:
  kiln5:
  prometheus:

# Three storage nodes, two coordinators, a Redis port and Prometheus on one machine. README.md says
# how to start and update them.
#
# Every request needs the token. There is no TLS, hence --insecure: all traffic stays on this
# machine's bridge network. Only HTTP and the Redis port are published, on localhost. Either
# coordinator serves REST. A standby redirects /admin, to a name that only containers can resolve.
name: holdfast

# A directory, because the mount of a single file would not follow a rename.
x-secrets: &secrets ./secrets/holdfast:/etc/holdfast:ro

x-holdfast: &holdfast
  image: holdfast
  pull_policy: never
  environment:
    HOLDFAST_SECRETS: /etc/holdfast
    HOLDFAST_HEALTHCHECK: "8001 --ready"
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [cluster]
  # By default, Docker keeps all output of a container.
  logging: &logging
    driver: json-file
    options: { max-size: 4m, max-file: "5" }

services:
  # Builds the image for all of them: Docker refuses to make the same one several times at once.
  node-1:
    <<: *holdfast
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    command: >-
      node_server 5001 --id A --host 0.0.0.0 --advertise node-1:5001 --http 8001 --data-dir /data/node
      --join coordinator-1:7401 --join coordinator-2:7401 --insecure
    volumes: ["node-1:/data", *secrets]

  node-2:
    <<: *holdfast
    command: >-
      node_server 5001 --id B --host 0.0.0.0 --advertise node-2:5001 --http 8001 --data-dir /data/node
      --join coordinator-1:7401 --join coordinator-2:7401 --insecure
    volumes: ["node-2:/data", *secrets]

  node-3:
    <<: *holdfast
    command: >-
      node_server 5001 --id C --host 0.0.0.0 --advertise node-3:5001 --http 8001 --data-dir /data/node
      --join coordinator-1:7401 --join coordinator-2:7401 --insecure
    volumes: ["node-3:/data", *secrets]

  # Creates the cluster if all nodes are new. After that, both coordinators are equal. Each of them
  # exits, and is restarted, until the nodes answer.
  coordinator-1:
    <<: *holdfast
    command: >-
      runtime serve --host 0.0.0.0 --advertise coordinator-1:7401 --port 7401 --http 8001
      --cluster-file /data/cluster.json --create --join node-1:5001 --join node-2:5001 --join node-3:5001 --insecure
    ports: ["127.0.0.1:8001:8001"]
    volumes: ["coordinator-1:/data", *secrets]

  coordinator-2:
    <<: *holdfast
    command: >-
      runtime serve --host 0.0.0.0 --advertise coordinator-2:7401 --port 7401 --http 8001
      --cluster-file /data/cluster.json --join node-1:5001 --join node-2:5001 --join node-3:5001 --insecure
    ports: ["127.0.0.1:8002:8001"]
    volumes: ["coordinator-2:/data", *secrets]

  # redis-cli --askpass; the password is the token. It is restarted until there is a cluster.
  redis:
    <<: *holdfast
    command: >-
      runtime redis --host 0.0.0.0 --port 6379 --http 8001 --connect coordinator-1:7401,coordinator-2:7401 --insecure
    ports: ["127.0.0.1:6379:6379"]
    volumes: [*secrets]

  prometheus:
    image: prom/prometheus:v3.5.0
    entrypoint: [prometheus, --config.file=/etc/prometheus/prometheus.yaml, --storage.tsdb.path=/prometheus]
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    networks: [cluster]
    logging: *logging
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ./alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - ./secrets/prometheus:/etc/holdfast:ro
      - prometheus:/prometheus

networks:
  cluster: {}

volumes:
  node-1: {}
  node-2: {}
  node-3: {}
  coordinator-1: {}
  coordinator-2: {}
  prometheus: {}

# Three nodes in containers on one machine. From the root of the repository:
#
#   (umask 077; printf 'CLUSTER_KEY=%s\nAPI_TOKEN=%s\n' "$(openssl rand -hex 32)" "$(openssl rand -hex 24)" > examples/.env)
#   docker compose -f examples/compose.yaml up --detach --wait
#
# Then open http://127.0.0.1:3001 and sign in with the API_TOKEN from examples/.env. Keep that file: the data in the
# volumes belongs to its cluster key.
x-node: &node
  build: ..
  restart: unless-stopped
  stop_grace_period: 60s

x-environment: &environment
  CLUSTER_KEY: ${CLUSTER_KEY:?write it to examples/.env as the top of compose.yaml shows}
  API_TOKEN: ${API_TOKEN:?write it to examples/.env as the top of compose.yaml shows}

services:
  node-a:
    <<: *node
    environment: {<<: *environment, NODE_ID: node-a, ADVERTISE_ADDR: node-a}
    ports: ["127.0.0.1:3001:3000"]
    volumes: ["node-a:/data"]
  node-b:
    <<: *node
    environment: {<<: *environment, NODE_ID: node-b, ADVERTISE_ADDR: node-b, SEEDS: "node-a:4000,node-c:4000"}
    ports: ["127.0.0.1:3002:3000"]
    volumes: ["node-b:/data"]
  node-c:
    <<: *node
    environment: {<<: *environment, NODE_ID: node-c, ADVERTISE_ADDR: node-c, SEEDS: "node-a:4000,node-b:4000"}
    ports: ["127.0.0.1:3003:3000"]
    volumes: ["node-c:/data"]

volumes: {node-a: {}, node-b: {}, node-c: {}}

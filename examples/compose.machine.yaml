# The first machine of a cluster. `docker compose logs` shows the link to the set-up.
# For each further machine, "Add a machine" in the web UI gives a file like this one.
# Commands run inside it: `docker compose exec kepler kepler status`.
# For a mounted folder of another user, add `user: "1000:1000"` with its ids. PUID and PGID have no effect.
services:
  kepler:
    build: ..
    restart: unless-stopped
    stop_grace_period: 60s
    network_mode: host
    environment:
      NODE_ID: nas
      # Remove this after the first start.
      NEW_CLUSTER: "yes"
      MDNS: "on"
    volumes: ["data:/data"]

volumes: {data: {}}

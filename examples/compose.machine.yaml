# The first machine of a cluster. From the root of the repository, start it, find the setup link in its log, and run a command:
#
#   docker compose -f examples/compose.machine.yaml up --detach --wait
#   docker compose -f examples/compose.machine.yaml logs
#   docker compose -f examples/compose.machine.yaml exec kepler kepler status
#
# For each further machine, "Add a machine" in the web UI gives a file like this one.
# For a mounted folder of another user, add `user: "1000:1000"` with its ids. PUID and PGID have no effect.
services:
  kepler:
    build: ..
    restart: unless-stopped
    stop_grace_period: 60s
    network_mode: host
    # Docker Desktop has no host network by default. There, remove network_mode and MDNS, and use the lines with ports,
    # TRANSFER_PORT and ADVERTISE_ADDR.
    # ports: ["3000:3000", "4000:4000/udp", "5100:5100"]
    environment:
      NODE_ID: nas
      # Remove this after the first start.
      NEW_CLUSTER: "yes"
      MDNS: "on"
      # A Synology uses port 5000 itself. There, use this line.
      # TRANSFER_PORT: "5100"
      # With Docker Desktop, give this computer's address in your network.
      # ADVERTISE_ADDR: 10.0.0.4
    volumes: ["data:/data"]

volumes: {data: {}}

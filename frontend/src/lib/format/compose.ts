// The compose file of a machine that joins as a container.

/** Why a new machine cannot have this name. With a member's name, it would take that member's place. */
export function nameProblem(name: string, members: string[]): string | null {
	if (members.includes(name)) return `A machine is already named ${name}.`;
	if (/^[a-z0-9][a-z0-9._-]{0,62}$/.test(name)) return null;
	return 'Use up to 63 small letters, digits and dashes, and begin with a letter or digit.';
}

export function composeFile(image: string, name: string, invitation: string): string {
	return `services:
  kepler:
    image: ${image}
    restart: unless-stopped
    stop_grace_period: 60s
    network_mode: host
    # Docker Desktop: remove network_mode and MDNS,
    # and use the three settings that start with #.
    # ports: ["3000:3000", "4000:4000/udp", "5100:5100"]
    environment:
      NODE_ID: "${name}"
      INVITATION: "${invitation}"
      MDNS: "on"
      # A Synology uses port 5000, and needs this:
      # TRANSFER_PORT: "5100"
      # With Docker Desktop, this computer's address:
      # ADVERTISE_ADDR: 10.0.0.5
    volumes: ["data:/data"]

volumes: {data: {}}
`;
}

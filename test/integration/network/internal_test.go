package network

import (
	"fmt"

	"mezzo/test/harness/netns"
)

// internalNetworks follows "Internal networks" in docs/guides/network.md. The outside is the master's port, which all other tasks reach.
func (c *oneAgent) internalNetworks(ann netns.Shell) {
	service := fmt.Sprintf("image: '%s', command: httpd -f, deploy: {update_config: {monitor: 200ms}}", c.busybox)
	c.Write("owner.yaml", fmt.Sprintf(`{name: owner, networks: {back: {internal: true}},
  services: {db: {%s, networks: [back]}, web: {%[1]s, networks: [back, default]}}}`, service))
	c.Write("guest.yaml", fmt.Sprintf("{name: guest, networks: {owner_back: {external: true}}, services: {app: {%s, networks: [owner_back]}}}",
		service))
	const probe = ` sh -c 'nc leader.mesos 5050 -e true 2>/dev/null && echo "is open" || echo "is closed"'`
	const peerAndProbe = ` sh -ec 'nc db 80 -e true; nc leader.mesos 5050 -e true 2>/dev/null && echo "is open" || echo "is closed"'`

	ann.Succeeds("mezzo -f owner.yaml run -q db"+probe, "is closed") // only the file knows the network yet
	ann.Succeeds("mezzo up --strict -f owner.yaml; mezzo up -f guest.yaml")
	ann.Succeeds("mezzo exec owner/web --"+peerAndProbe, "is open")
	for _, command := range []string{"exec owner/db --", "exec guest/app --", "run -q guest/app", "run -q --network=owner_back " + c.busybox} {
		ann.Succeeds("mezzo "+command+peerAndProbe, "is closed")
	}
	ann.Succeeds("mezzo down guest; mezzo down owner")
}

package uploads

import (
	"strings"
)

// credentials uploads a home directory in each way. It uses the image upload://web:2, and the builder that builds has set up.
func credentials(ann, _ user) {
	admin := ann.c.AddUser(ann.Host, "adm", "--access=admin", "--no-team")
	admin.Succeeds(`mkdir -p desk/.ssh && cd desk && echo x | tee train.py .env >.ssh/id_ed25519 &&
		mezzo admin backup create old.tar --unencrypted && mezzo admin repository key >notes && chmod -R a+rwX .`)
	ann.Succeeds("cd desk; mezzo context kubeconfig --token >config")

	const run = "cd desk; mezzo run -q --upload "
	ann.Fails(run+"upload://web:2 true", "nothing has changed", ".env, .ssh/", "--allow-credentials")
	ann.Succeeds(run+"--allow-credentials upload://web:2 sh -c 'ls -A | xargs'",
		"config (a login), notes (the cluster's key for snapshots), old.tar (a backup)", ".env .ssh stderr stdout train.py\n")
	ann.Fails("mezzo run --bundle desk/notes:/key --allow-credentials upload://web:2 true", "mezzo secret put")
	ann.Fails("mezzo image bundle desk desk", "--allow-credentials")

	ann.Succeeds(`printf 'services:\n  app: {image: "upload://web:2", volumes: [".:/app:ro"]}\n' >desk/compose.yaml`)
	ann.Fails("cd desk; mezzo up", ".env, .ssh/", "--allow-credentials")
	ann.Succeeds("cd desk; mezzo up --dry-run", "notes (the cluster's key for snapshots)")

	const build = buildahEnv + "mezzo image build desk desk"
	ann.Fails(`printf 'FROM scratch\nCOPY . /\n' >desk/Dockerfile; `+build, `"/config" in the image`)
	ann.Fails(`printf 'config\nold.tar\n' >desk/.dockerignore; `+build+" --allow-credentials", "the cluster's key")
	ann.Fails("echo notes >>desk/.dockerignore; "+build, ".env, .ssh/", "--allow-credentials")
	ann.Succeeds(`printf 'services:\n  app: {build: .}\n' >desk/compose.yaml`)
	ann.Fails(buildahEnv+"cd desk; mezzo up", "into the image", "--allow-credentials")

	// A job's variables reach its retry, but neither a backup nor the agent's state.
	ann.Succeeds(`API_TOKEN=canary-1 mezzo run -d --name=hidden -e API_TOKEN upload://web:2 sh -c 'echo $API_TOKEN | tr a-z A-Z; exit 3'`)
	ann.Fails("mezzo queue wait hidden")
	ann.Fails("mezzo queue retry hidden && mezzo queue wait hidden")
	ann.Succeeds("mezzo logs hidden", "CANARY-1")
	agent := "https://" + ann.c.Agents[0].IP + ":5051/api/v1"
	state := admin.Succeeds(`curl -sS --cacert authority.crt -u adm:` + admin.Secret + ` --json '{"type": "GET_STATE"}' ` + agent)
	if !strings.Contains(state, "hidden-") || strings.Contains(state, "canary-1") {
		ann.t.Errorf("the agent's state lacks the job, or has its variable:\n%s", state)
	}
	admin.Succeeds("mezzo admin backup create new.tar --unencrypted && grep -q API_TOKEN new.tar && ! grep -q canary-1 new.tar")
}

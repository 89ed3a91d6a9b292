package services

// The orchestrator also serves Kubernetes's API for pods, which docs/guides/pods.md describes.
const (
	// PodsPrefix is what Kubernetes's clients put before their own paths.
	PodsPrefix = "/kubernetes"
	// DriverAccount is the serviceAccountName of a pod that gets a token.
	DriverAccount = "driver"
	// SecretTokenPrefix begins a bearer token that stands for HTTP Basic authentication. The rest is PRINCIPAL:SECRET in base64.
	// Some of Kubernetes's clients, such as Nextflow, can't send a password.
	SecretTokenPrefix = "mezzo-secret/"
)

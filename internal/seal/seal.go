// Package seal lets a component encrypt its records without knowing the certificate authority, which has the key.
package seal

// Key encrypts texts for the replicated log. Open needs the name that Seal got. authority.SealKey implements it.
type Key interface {
	Seal(name string, text []byte) ([]byte, error)
	Open(name string, sealed []byte) ([]byte, error)
}

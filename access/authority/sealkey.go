package authority

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"mezzo/api/errs"
)

// SealKey encrypts the confidential data in the replicated log: the certificate authority and the tasks' secrets. Each
// master stores the key in a file outside the log, so that a copy of the log reveals no secrets.
type SealKey [32]byte

// NewSealKey returns a random key.
func NewSealKey() (k SealKey, err error) {
	if _, err = rand.Read(k[:]); err != nil {
		err = fmt.Errorf("generate a key: %w", err)
	}
	return k, err
}

// Seal encrypts text with AES-256-GCM, and returns a random nonce followed by the ciphertext. name identifies the
// text. Open requires the same name, so that an attacker can't swap one sealed text for another.
func (k SealKey) Seal(name string, text []byte) ([]byte, error) {
	aead, err := k.cipher()
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, aead.NonceSize(), aead.NonceSize()+len(text)+aead.Overhead())
	if _, err := rand.Read(nonce); err != nil {
		return nil, fmt.Errorf("seal %s: %w", name, err)
	}
	return aead.Seal(nonce, nonce, text, []byte(name)), nil
}

// Open returns the text that Seal encrypted.
//
// Errors: errs.Corrupt if the key or the name is wrong, or the text was changed.
func (k SealKey) Open(name string, sealed []byte) ([]byte, error) {
	aead, err := k.cipher()
	if err != nil {
		return nil, err
	}
	if len(sealed) >= aead.NonceSize() {
		text, err := aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], []byte(name))
		if err == nil {
			return text, nil
		}
	}
	return nil, fmt.Errorf("open %s: this master has a different key, or the record was changed: %w", name, errs.Corrupt)
}

// ProofKey returns the key with which masters authenticate their launches. It reveals nothing about k.
func (k SealKey) ProofKey() []byte {
	mac := hmac.New(sha256.New, k[:])
	mac.Write([]byte("proofs of launches")) // changing this would invalidate the proofs of all running tasks
	return mac.Sum(nil)
}

func (k SealKey) cipher() (cipher.AEAD, error) {
	block, err := aes.NewCipher(k[:])
	if err != nil {
		return nil, fmt.Errorf("use the key: %w", err)
	}
	return cipher.NewGCM(block)
}

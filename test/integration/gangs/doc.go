// Package gangs tests gangs on a closed cluster of several machines, with scripts and with unmodified PyTorch.
package gangs

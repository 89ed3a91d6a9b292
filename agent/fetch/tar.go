package fetch

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
)

// unpackTar unpacks a tar stream. The caller has already wrapped it in a decompressor if necessary.
func (x *extraction) unpackTar(in io.Reader) error {
	r := tar.NewReader(in)
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			// Read to the end, so that the decompressor verifies its trailing checksum.
			_, err := io.Copy(io.Discard, in)
			return err
		}
		if err != nil {
			return decodeError(err)
		}
		if err := x.unpackTarMember(h, r); err != nil {
			return err
		}
	}
}

// unpackTarMember creates the file, directory or link that h describes. It rejects devices and
// FIFOs.
func (x *extraction) unpackTarMember(h *tar.Header, r io.Reader) error {
	mode := fs.FileMode(h.Mode).Perm()
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeCont, tar.TypeGNUSparse:
		return x.createFile(h.Name, mode, h.ModTime, &memberReader{r}) // memberReader gives read errors a class, such as errs.Corrupt
	case tar.TypeDir:
		return x.createDir(h.Name, mode, h.ModTime)
	case tar.TypeSymlink:
		return x.createSymlink(h.Name, h.Linkname)
	case tar.TypeLink:
		return x.createHardLink(h.Name, h.Linkname)
	case tar.TypeXGlobalHeader: // git stores its commit ID here
		return nil
	case tar.TypeChar, tar.TypeBlock, tar.TypeFifo:
		return invalid("%q is a device or a pipe", h.Name)
	}
	return unsupported("%q has the unknown tar type %q", h.Name, h.Typeflag)
}

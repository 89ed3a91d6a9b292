package clocks

import (
	"bytes"
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// Supported reports whether Patch works on this architecture.
const Supported = true

// The addresses in a patched process. Go's linker puts the program itself at 0x400000.
const (
	offsetsAddress = 0x200000 // of the clock's file
	segmentAddress = 0x300000 // of a segment
	pageBytes      = 4096
)

// hook is the machine code of a function in hooks_amd64.s, and whatever follows that function.
type hook [512]byte

// hooks returns the functions of hooks_amd64.s.
func hooks() (start, now, nanotime, syscall *hook)

// segment is what Patch adds to the program.
type segment struct {
	Entry uint64     // the program's own entry point
	Path  [1016]byte // of the clock's file; ends with a zero
	Hooks [4]hook    // the new entry point, and then one for each name in replaced
}

// replaced lists the assembly functions through which a Go program reads clocks.
var replaced = []string{"time.now", "runtime.nanotime1", "internal/runtime/syscall/linux.Syscall6"}

// Patch writes a copy of a statically linked Go program. Each process of the copy uses the Clock whose file it finds at the absolute
// path clockPath when it starts. Without that file, as in a container, the process uses the machine's clock.
func Patch(program, copyPath, clockPath string) error {
	image, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	if image, err = patch(image, clockPath); err != nil {
		return fmt.Errorf("give %s a clock of its own: %w", program, err)
	}
	return os.WriteFile(copyPath, image, 0o755)
}

func patch(image []byte, clockPath string) ([]byte, error) {
	file, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return nil, err
	}
	note := slices.IndexFunc(file.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_NOTE })
	text, lines := file.Section(".text"), file.Section(".gopclntab")
	if file.Type != elf.ET_EXEC || note < 0 || lines == nil {
		return nil, errors.New("it is not a Go program with fixed addresses")
	}
	table, err := gosym.NewTable(nil, gosym.NewLineTable(image[lines.Offset:][:lines.Size], text.Addr))
	if err != nil {
		return nil, err
	}
	start, now, nanotime, syscall := hooks()
	added := segment{Entry: file.Entry, Hooks: [...]hook{*start, *now, *nanotime, *syscall}}
	copy(added.Path[:len(added.Path)-1], clockPath)
	hookAddress := func(i int) uint64 { return uint64(segmentAddress + 8 + len(added.Path) + i*len(hook{})) }

	for i, name := range replaced {
		entry, found := assemblyFunction(table, name)
		if !found {
			return nil, fmt.Errorf("its release of Go lacks the function %s", name)
		}
		const jump, jumpBytes = 0xe9, 5
		code := image[entry-text.Addr+text.Offset:]
		code[0] = jump
		binary.LittleEndian.PutUint32(code[1:], uint32(hookAddress(i+1)-entry-jumpBytes))
	}

	// The header of the note, which no process needs, becomes that of the added segment.
	image = append(image, make([]byte, pageBytes-len(image)%pageBytes)...)
	size := uint64(binary.Size(added))
	load := elf.Prog64{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Off: uint64(len(image)),
		Vaddr: segmentAddress, Paddr: segmentAddress, Filesz: size, Memsz: size, Align: pageBytes}
	var header elf.Header64
	_, readErr := binary.Decode(image, binary.LittleEndian, &header)
	header.Entry = hookAddress(0)
	_, headerErr := binary.Encode(image, binary.LittleEndian, header)
	_, loadErr := binary.Encode(image[int(header.Phoff)+note*int(header.Phentsize):], binary.LittleEndian, load)
	image, err = binary.Append(image, binary.LittleEndian, added)
	return image, errors.Join(readErr, headerErr, loadErr, err)
}

// assemblyFunction returns the address of a function. It ignores the wrapper with the same name that the compiler may have added.
func assemblyFunction(table *gosym.Table, name string) (entry uint64, found bool) {
	for _, f := range table.Funcs {
		if f.Name != name {
			continue
		}
		if source, _, _ := table.PCToLine(f.Entry); strings.HasSuffix(source, ".s") {
			return f.Entry, true
		}
	}
	return 0, false
}

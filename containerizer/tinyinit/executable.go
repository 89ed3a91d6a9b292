package tinyinit

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"runtime"
	"unsafe"
)

// The file consists of the ELF headers, the preset and the code. The kernel maps it twice: all of
// it for execution, and the preset for writing.
const (
	maxPageSize = 64 << 10
	fileAddress = 4 << 20
	dataOffset  = 256 // leaves room for the headers
	dataAddress = fileAddress + maxPageSize + dataOffset
	codeOffset  = dataOffset + uint64(unsafe.Sizeof(preset{}))
)

// program is the init (see program.h). It must never be called.
func program() //nolint:unused // programStart refers to it

// programStart returns the address of program's first instruction.
func programStart() *byte

// code returns the machine code of program.
func code() []byte {
	start := programStart()
	entry := uintptr(unsafe.Pointer(start))
	for size := uintptr(0); ; size += 16 { // functions are aligned to at least 16 bytes
		if f := runtime.FuncForPC(entry + size); f == nil || f.Entry() != entry {
			return unsafe.Slice(start, size)
		}
	}
}

// Upgraded returns this release's init, with the setting of the init that Executable has returned in this or an earlier release.
// dropKill turns that setting on.
func Upgraded(executable []byte, dropKill bool) []byte {
	const at = dataOffset + int(unsafe.Offsetof(preset{}.dropKill))
	return Executable(dropKill || len(executable) > at && executable[at] != 0)
}

// Executable returns the init as an ELF file for this machine. With dropKill, the init keeps
// CAP_KILL for itself and takes it from the command.
func Executable(dropKill bool) []byte {
	instructions := code()
	fileSize := codeOffset + uint64(len(instructions))
	segments := []elf.Prog64{
		{
			Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Align: maxPageSize,
			Vaddr: fileAddress, Filesz: fileSize, Memsz: fileSize,
		},
		{
			Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_W), Align: maxPageSize,
			Off: dataOffset, Vaddr: dataAddress, Filesz: codeOffset - dataOffset, Memsz: uint64(unsafe.Sizeof(memory{})),
		},
		{Type: uint32(elf.PT_GNU_STACK), Flags: uint32(elf.PF_R | elf.PF_W)}, // the stack is not executable
	}
	machine := elf.EM_X86_64
	if runtime.GOARCH == "arm64" {
		machine = elf.EM_AARCH64
	}
	const headerSize = unsafe.Sizeof(elf.Header64{})
	header := elf.Header64{
		Ident: [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
		Type:  uint16(elf.ET_EXEC), Machine: uint16(machine), Version: uint32(elf.EV_CURRENT),
		Entry: fileAddress + codeOffset, Ehsize: uint16(headerSize),
		Phoff: uint64(headerSize), Phentsize: uint16(unsafe.Sizeof(elf.Prog64{})), Phnum: uint16(len(segments)),
	}
	padding := make([]byte, dataOffset-binary.Size(header)-binary.Size(segments))
	var file bytes.Buffer
	for _, part := range []any{header, segments, padding, newPreset(dropKill), instructions} {
		if err := binary.Write(&file, binary.LittleEndian, part); err != nil {
			panic(err) // unreachable: all parts have a fixed size
		}
	}
	return file.Bytes()
}

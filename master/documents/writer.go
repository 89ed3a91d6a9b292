package documents

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/master/core"
	"mezzo/master/workload"
)

// Format is one way to write documents. Task, Executor and Agent return the value that
// Marshal encodes for a task, an executor or an agent.
type Format struct {
	Protobuf  bool // or else JSON
	OmitEmpty bool // leave out lists without elements; protobuf always does

	Marshal  func(any) ([]byte, error)
	Task     func(*workload.Task) any
	Executor func(*workload.Executor) any
	Agent    func(*core.Agent) any
}

// Writer writes one document, field by field. In JSON the fields have the order in which
// they are written. In protobuf the names are those of the message's fields, and written in
// the order of their numbers they give the same bytes as the whole message. A document in
// protobuf begins with Fields, whose argument has the document's type.
//
// If a field can't be encoded, the document fails, and the Writer ignores what follows.
type Writer struct {
	texts  *texts
	text   Text
	size   int // length of text, in bytes
	err    error
	first  bool                          // JSON: the open object or list has nothing in it yet
	fields protoreflect.FieldDescriptors // protobuf: the fields of the open message
}

func (w *Writer) format() *Format { return w.texts.format }

func (w *Writer) protobuf() bool { return w.texts.format.Protobuf }

func (w *Writer) add(piece []byte) {
	w.text = append(w.text, piece)
	w.size += len(piece)
}

// item adds JSON that begins with a comma, which the first item of an object or list loses.
func (w *Writer) item(text []byte) {
	if w.first {
		text = text[len(","):]
	}
	w.first = false
	w.add(text)
}

// enclose writes a JSON object or list; body writes its items.
func (w *Writer) enclose(begin, end string, body func()) {
	w.add([]byte(begin))
	w.first = true
	body()
	w.first = false
	w.add([]byte(end))
}

func (w *Writer) name(name string) { w.item([]byte(`,"` + name + `":`)) }

// marshal encodes v. ok is false if it can't be encoded: the document fails.
func (w *Writer) marshal(v any) (text []byte, ok bool) {
	if w.err != nil {
		return nil, false
	}
	text, w.err = w.format().Marshal(v)
	return text, w.err == nil
}

// Fields writes the fields of v, a struct or a message, into the open object. The large
// fields of v are not set: they are written by the other methods.
func (w *Writer) Fields(v any) {
	text, ok := w.marshal(v)
	switch {
	case !ok:
	case w.protobuf():
		w.fields = v.(proto.Message).ProtoReflect().Descriptor().Fields()
		w.add(text)
	case len(text) > len("{}"):
		text[0] = ',' // {"a":1,"b":2} becomes the items ,"a":1,"b":2
		w.item(text[:len(text)-len("}")])
	}
}

// Object writes a field that is an object. body writes the fields of the object.
func (w *Writer) Object(name string, body func()) {
	if w.protobuf() {
		w.message(name, body)
		return
	}
	w.name(name)
	w.enclose("{", "}", body)
}

// Objects writes a field that is a list of n objects. body writes the fields of object i.
func (w *Writer) Objects(name string, n int, body func(i int)) {
	if w.protobuf() {
		for i := range n {
			w.message(name, func() { body(i) })
		}
		return
	}
	if n == 0 && w.format().OmitEmpty {
		return
	}
	w.name(name)
	w.enclose("[", "]", func() {
		for i := range n {
			w.item([]byte(","))
			w.enclose("{", "}", func() { body(i) })
		}
	})
}

// Tasks writes a field that is a list of tasks, those of all lists after each other.
func (w *Writer) Tasks(name string, lists ...[]*workload.Task) {
	n := 0
	for _, list := range lists {
		n += len(list)
	}
	all := make([][]byte, 0, n)
	for _, list := range lists {
		for _, t := range list {
			all = append(all, w.texts.task(w, t))
		}
	}
	w.list(name, all)
}

// Executors writes a field that is a list of executors.
func (w *Writer) Executors(name string, list []*workload.Executor) {
	all := make([][]byte, len(list))
	for i, x := range list {
		all[i] = w.texts.executor(w, x)
	}
	w.list(name, all)
}

// Agents writes a field that is a list of agents.
func (w *Writer) Agents(name string, list []core.Agent) {
	all := make([][]byte, len(list))
	for i := range list {
		all[i] = w.texts.agent(w, &list[i])
	}
	w.list(name, all)
}

// element encodes v as an element of a list. It returns nil if that fails.
func (w *Writer) element(v any) []byte {
	text, ok := w.marshal(v)
	if !ok || w.protobuf() {
		return text
	}
	return append([]byte(","), text...)
}

// list writes a field that is a list, of the texts that element returned.
func (w *Writer) list(name string, elements [][]byte) {
	if w.err != nil || len(elements) == 0 && (w.protobuf() || w.format().OmitEmpty) {
		return
	}
	w.text = slices.Grow(w.text, 2*len(elements)+3) // name and brackets, or heads
	if !w.protobuf() {
		w.name(name)
		w.enclose("[", "]", func() {
			if len(elements) > 0 {
				w.item(elements[0])
				w.text = append(w.text, elements[1:]...)
				w.size += Text(elements[1:]).Size()
			}
		})
		return
	}
	number := w.field(name).Number()
	heads := make([]byte, 0, len(elements)*(protowire.SizeTag(number)+maxLengthBytes)) // one allocation for all
	for _, text := range elements {
		start := len(heads)
		heads = appendHead(heads, number, len(text))
		w.add(heads[start:])
		w.add(text)
	}
}

// maxLengthBytes is how many bytes the length of an element needs at most in protobuf.
const maxLengthBytes = 5

// appendHead appends what protobuf has before a message inside another one: its field number
// and its length in bytes.
func appendHead(to []byte, number protowire.Number, size int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(to, number, protowire.BytesType), uint64(size))
}

func (w *Writer) field(name string) protoreflect.FieldDescriptor {
	f := w.fields.ByName(protoreflect.Name(name))
	if f == nil {
		panic(fmt.Sprintf("documents: no field %q in %s", name, w.fields.Get(0).Parent().FullName()))
	}
	return f
}

// message writes a protobuf message; body writes its fields.
func (w *Writer) message(name string, body func()) {
	outer, field := w.fields, w.field(name)
	place := len(w.text)
	w.add(nil) // for the head, whose length is not known yet
	before := w.size
	w.fields = field.Message().Fields()
	body()
	w.fields = outer
	head := appendHead(nil, field.Number(), w.size-before)
	w.text[place] = head
	w.size += len(head)
}

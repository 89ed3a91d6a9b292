package documents

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/master/core"
	"mezzo/master/workload"
)

// Format defines how documents are encoded. Task, Executor and Agent convert an element to the value
// that is passed to Marshal. The Cache identifies a Format by its address, so callers should reuse
// it.
type Format struct {
	Protobuf  bool // false selects JSON
	OmitEmpty bool // leave out lists without elements; protobuf always does

	Marshal  func(any) ([]byte, error)
	Task     func(*workload.Task) any
	Executor func(*workload.Executor) any
	Agent    func(*core.Agent) any
}

// Writer writes one document, field by field. Cache.Document passes a Writer to its callback.
//
// Fields appear in the order in which they are written. A protobuf document must start with a call
// to Fields, whose argument determines the message type, and names must be field names of the
// current message. Writing the fields in field number order produces the same bytes as marshaling
// the whole message.
//
// Errors are sticky: if a field cannot be encoded, nothing more is encoded and the document fails.
type Writer struct {
	texts  *textCache // the format, and the tasks, executors and agents already encoded in it
	text   Text       // the document so far, as a list of byte slices
	size   int        // length of text, in bytes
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

// item adds a JSON object member or array element. text must start with a comma, which is stripped
// from the first item. This lets a cached text be used at any position without copying.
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

// name starts a JSON object member. The name is not escaped.
func (w *Writer) name(name string) { w.item([]byte(`,"` + name + `":`)) }

// marshal encodes v. It returns false if this or an earlier call failed; the error is in w.err.
func (w *Writer) marshal(v any) (text []byte, ok bool) {
	if w.err != nil {
		return nil, false
	}
	text, w.err = w.format().Marshal(v)
	return text, w.err == nil
}

// Fields writes the fields of v, a struct or a message, into the open object. Callers leave the
// large fields of v unset and write them with the other methods.
func (w *Writer) Fields(v any) {
	text, ok := w.marshal(v)
	switch {
	case !ok:
	case w.protobuf():
		w.fields = v.(proto.Message).ProtoReflect().Descriptor().Fields()
		w.add(text)
	case len(text) > len("{}"):
		w.item(itemsOf(text))
	}
}

// itemsOf turns the JSON object {"a":1,"b":2} into the items ,"a":1,"b":2. It overwrites its argument.
func itemsOf(object []byte) []byte {
	object[0] = ','
	return object[:len(object)-len("}")]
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
			w.item([]byte(",")) // only the separator, which is dropped before the first object
			w.enclose("{", "}", func() { body(i) })
		}
	})
}

// Tasks writes a field that is a single list with the tasks of all the given lists.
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

// GoneAgents writes the field gone_agents of a Response.GetAgents. The list is long and rarely changes, so it is encoded only then.
func (w *Writer) GoneAgents(list []ids.AgentID) {
	gone := &w.texts.gone
	if len(list) == 0 {
		return
	}
	if len(gone.value) != len(list) || &gone.value[0] != &list[0] { // Snapshots share the list until it changes.
		text, ok := w.marshal(&master.Response_GetAgents{GoneAgents: AgentIDs(list)})
		if !ok {
			return
		}
		if !w.protobuf() {
			text = itemsOf(text)
		}
		gone.value, gone.text = list, text
	}
	if w.protobuf() {
		w.add(gone.text)
	} else {
		w.item(gone.text)
	}
}

// AgentIDs returns a message for each ID.
func AgentIDs(list []ids.AgentID) (all []*v1.AgentID) {
	messages := make([]v1.AgentID, len(list)) // in one allocation, because there may be a thousand
	for i := range messages {
		messages[i].Value = (*string)(&list[i])
		all = append(all, &messages[i])
	}
	return all
}

// element encodes v as a list element, which in JSON includes a leading comma (see item). On failure
// it sets w.err.
func (w *Writer) element(v any) []byte {
	text, ok := w.marshal(v)
	if !ok || w.protobuf() {
		return text
	}
	return append([]byte(","), text...)
}

// list writes a list field whose elements were encoded by the element method.
func (w *Writer) list(name string, elements [][]byte) {
	if w.err != nil || len(elements) == 0 && (w.protobuf() || w.format().OmitEmpty) {
		return
	}
	w.text = slices.Grow(w.text, 2*len(elements)+3) // room for the name and brackets, or a header per element
	if !w.protobuf() {
		w.name(name)
		w.enclose("[", "]", func() {
			if len(elements) > 0 {
				// Only the first element loses its leading comma. The rest are appended as they are.
				w.item(elements[0])
				w.text = append(w.text, elements[1:]...)
				w.size += Text(elements[1:]).Size()
			}
		})
		return
	}
	number := w.field(name).Number()
	headers := make([]byte, 0, len(elements)*(protowire.SizeTag(number)+maxLengthBytes)) // one allocation for all
	for _, text := range elements {
		start := len(headers)
		headers = appendHeader(headers, number, len(text))
		w.add(headers[start:])
		w.add(text)
	}
}

// maxLengthBytes is the maximum size of the varint that holds an element's length.
const maxLengthBytes = 5

// appendHeader appends the tag and length that precede an embedded protobuf message.
func appendHeader(to []byte, number protowire.Number, size int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(to, number, protowire.BytesType), uint64(size))
}

// field looks up a field of the open protobuf message. An unknown name is a programming error.
func (w *Writer) field(name string) protoreflect.FieldDescriptor {
	f := w.fields.ByName(protoreflect.Name(name))
	if f == nil {
		panic(fmt.Sprintf("documents: no field %q in %s", name, w.fields.Get(0).Parent().FullName()))
	}
	return f
}

// message writes a protobuf message; body writes its fields.
func (w *Writer) message(name string, body func()) {
	if w.err != nil {
		return // w.fields is not set if the first call of Fields failed
	}
	outer, field := w.fields, w.field(name)
	headerIndex := len(w.text)
	w.add(nil) // placeholder for the header, because the message's length is not known yet
	before := w.size
	w.fields = field.Message().Fields()
	body()
	w.fields = outer
	header := appendHeader(nil, field.Number(), w.size-before)
	w.text[headerIndex] = header
	w.size += len(header)
}

//go:build libmesos

package main

// #include <stdlib.h>
// #include "jnicalls.h"
import "C"

import (
	"fmt"
	"runtime/debug"
	"unsafe"

	"google.golang.org/protobuf/proto"
)

// env wraps one thread's JNIEnv with helpers for calling Java. It is valid only on that thread. If
// Java throws, the helpers call panic(thrown{}). So they must run inside a function that recovers:
// native when Java calls Go, or peer.try when Go calls Java.
//
// A sig parameter is a JNI type signature such as "(J)V": the argument types in parentheses and then
// the result, where J is long, Z boolean, V void, [B byte[] and La/b/C; the class a.b.C. cgo
// represents Java references as integers, so 0 is null.
type env struct{ jni *C.JNIEnv }

// thrown is the panic value that unwinds the Go stack after a Java exception. The exception stays
// pending, and the JVM throws it when the native method returns.
type thrown struct{}

// native runs the body of a native method. A Java exception propagates to the Java caller. A Go
// panic becomes an IllegalStateException, because it must not crash the framework's process.
func native[T any](jni *C.JNIEnv, body func(env) T) (result T) {
	e := env{jni}
	defer func() {
		switch p := recover().(type) {
		case nil, thrown:
		default:
			log.Error("native method failed", "err", p, "stack", string(debug.Stack()))
			e.throw("java/lang/IllegalStateException", fmt.Sprintf("libmesos: %v", p))
		}
	}()
	return body(e)
}

// void is the result of native methods that return nothing.
type void struct{}

// check calls panic(thrown{}) if a Java exception is pending.
func (e env) check() {
	if C.ExceptionCheck(e.jni) != 0 {
		panic(thrown{})
	}
}

// throw makes an exception of a JDK class pending. It returns normally, and the caller must not call
// Java afterwards.
func (e env) throw(class, message string) {
	name, text := C.CString(class), C.CString(message)
	defer C.free(unsafe.Pointer(name))
	defer C.free(unsafe.Pointer(text))
	C.ThrowNew(e.jni, C.FindClass(e.jni, name), text)
}

// notNull throws NullPointerException and unwinds the Go stack if obj is null.
func (e env) notNull(obj C.jobject, what string) {
	if obj == 0 {
		e.throw("java/lang/NullPointerException", what+" is null")
		panic(thrown{})
	}
}

// member looks a method or field up by name and signature.
func member[T any](e env, class C.jclass, name, sig string, get func(*C.JNIEnv, C.jclass, *C.char, *C.char) T) T {
	n, s := C.CString(name), C.CString(sig)
	defer C.free(unsafe.Pointer(n))
	defer C.free(unsafe.Pointer(s))
	m := get(e.jni, class, n, s)
	e.check()
	return m
}

// getMethod, getStaticMethod and getField are the lookups for member. They are needed because a C
// function cannot be passed as a Go function value.
func getMethod(e *C.JNIEnv, c C.jclass, name, sig *C.char) C.jmethodID {
	return C.GetMethodID(e, c, name, sig)
}

func getStaticMethod(e *C.JNIEnv, c C.jclass, name, sig *C.char) C.jmethodID {
	return C.GetStaticMethodID(e, c, name, sig)
}

func getField(e *C.JNIEnv, c C.jclass, name, sig *C.char) C.jfieldID {
	return C.GetFieldID(e, c, name, sig)
}

func (e env) classOf(obj C.jobject) C.jclass { return C.GetObjectClass(e.jni, obj) }

func (e env) method(obj C.jobject, name, sig string) C.jmethodID {
	return member(e, e.classOf(obj), name, sig, getMethod)
}

func (e env) field(obj C.jobject, name, sig string) C.jfieldID {
	return member(e, e.classOf(obj), name, sig, getField)
}

// hasField reports whether the object's class has a field. Older jars lack some fields.
func (e env) hasField(obj C.jobject, name, sig string) bool {
	n, s := C.CString(name), C.CString(sig)
	defer C.free(unsafe.Pointer(n))
	defer C.free(unsafe.Pointer(s))
	C.GetFieldID(e.jni, e.classOf(obj), n, s)
	if C.ExceptionCheck(e.jni) != 0 {
		C.ExceptionClear(e.jni)
		return false
	}
	return true
}

// object, integer and long wrap a method argument in the C union jvalue.
func object(o C.jobject) (v C.jvalue) { *(*C.jobject)(unsafe.Pointer(&v)) = o; return v }
func integer(n int) (v C.jvalue)      { *(*C.jint)(unsafe.Pointer(&v)) = C.jint(n); return v }
func long(n int64) (v C.jvalue)       { *(*C.jlong)(unsafe.Pointer(&v)) = C.jlong(n); return v }

// argsPtr returns args as the C array that JNI's call functions expect.
func argsPtr(args []C.jvalue) *C.jvalue { return unsafe.SliceData(args) }

func (e env) callObject(obj C.jobject, name, sig string, args ...C.jvalue) C.jobject {
	r := C.CallObjectMethodA(e.jni, obj, e.method(obj, name, sig), argsPtr(args))
	e.check()
	return r
}

func (e env) callVoid(obj C.jobject, name, sig string, args ...C.jvalue) {
	C.CallVoidMethodA(e.jni, obj, e.method(obj, name, sig), argsPtr(args))
	e.check()
}

func (e env) callStatic(class C.jclass, name, sig string, args ...C.jvalue) C.jobject {
	r := C.CallStaticObjectMethodA(e.jni, class, member(e, class, name, sig, getStaticMethod), argsPtr(args))
	e.check()
	return r
}

// newObject calls the constructor with the signature sig.
func (e env) newObject(class C.jclass, sig string, args ...C.jvalue) C.jobject {
	r := C.NewObjectA(e.jni, class, member(e, class, "<init>", sig, getMethod), argsPtr(args))
	e.check()
	return r
}

// release deletes a local reference, the kind that the helpers return. This only frees it early: all
// local references are freed when the native method or peer.try returns.
func (e env) release(obj C.jobject) { C.DeleteLocalRef(e.jni, obj) }

func (e env) getObject(obj C.jobject, name, sig string) C.jobject {
	return C.GetObjectField(e.jni, obj, e.field(obj, name, sig))
}

func (e env) getLong(obj C.jobject, name string) C.jlong {
	return C.GetLongField(e.jni, obj, e.field(obj, name, "J"))
}

func (e env) setLong(obj C.jobject, name string, v C.jlong) {
	C.SetLongField(e.jni, obj, e.field(obj, name, "J"), v)
}

// bytes returns a copy of a byte[].
func (e env) bytes(array C.jobject) []byte {
	e.notNull(array, "byte[]")
	b := make([]byte, C.GetArrayLength(e.jni, C.jbyteArray(array)))
	if len(b) > 0 {
		C.GetByteArrayRegion(e.jni, C.jbyteArray(array), 0, C.jsize(len(b)), unsafe.Pointer(&b[0]))
	}
	return b
}

func (e env) newBytes(b []byte) C.jobject {
	array := C.NewByteArray(e.jni, C.jsize(len(b)))
	e.check()
	if len(b) > 0 {
		C.SetByteArrayRegion(e.jni, array, 0, C.jsize(len(b)), unsafe.Pointer(&b[0]))
	}
	return C.jobject(array)
}

const utf8 = "UTF-8"

// goString converts a Java String to a Go string. It calls String.getBytes, because JNI's own string
// functions use modified UTF-8.
func (e env) goString(s C.jobject) string {
	e.notNull(s, "String")
	charset := e.newASCIIString(utf8)
	defer e.release(charset)
	b := e.callObject(s, "getBytes", "(Ljava/lang/String;)[B", object(charset))
	defer e.release(b)
	return string(e.bytes(b))
}

// newString converts a Go string to a Java String.
func (e env) newString(s string) C.jobject {
	b, charset := e.newBytes([]byte(s)), e.newASCIIString(utf8)
	defer e.release(b)
	defer e.release(charset)
	return e.newObject(e.jdkClass("java/lang/String"), "([BLjava/lang/String;)V", object(b), object(charset))
}

// newASCIIString creates a Java String from ASCII text.
func (e env) newASCIIString(s string) C.jobject {
	text := C.CString(s)
	defer C.free(unsafe.Pointer(text))
	r := C.NewStringUTF(e.jni, text)
	e.check()
	return C.jobject(r)
}

// jdkClass returns a JDK class such as "java/lang/String". For Mesos's classes, use env.class.
func (e env) jdkClass(name string) C.jclass {
	n := C.CString(name)
	defer C.free(unsafe.Pointer(n))
	c := C.FindClass(e.jni, n)
	e.check()
	return c
}

// read copies a Java protobuf message into a Go message through its wire encoding.
func (e env) read(message C.jobject, into proto.Message) {
	e.notNull(message, string(into.ProtoReflect().Descriptor().Name()))
	b := e.callObject(message, "toByteArray", "()[B")
	defer e.release(b)
	if err := proto.Unmarshal(e.bytes(b), into); err != nil {
		e.throw("java/lang/IllegalArgumentException", err.Error())
		panic(thrown{})
	}
}

// readAs converts a Java protobuf message to a new Go message of type *T. P stands for *T and is
// inferred.
func readAs[T any, P interface {
	*T
	proto.Message
}](e env, message C.jobject) P {
	into := P(new(T))
	e.read(message, into)
	return into
}

// readAll reads a Collection of messages. It treats null as empty.
func readAll[T any, P interface {
	*T
	proto.Message
}](e env, collection C.jobject) (all []P) {
	e.each(collection, func(o C.jobject) { all = append(all, readAs[T, P](e, o)) })
	return all
}

// goStrings reads a Collection of Strings. It treats null as empty.
func (e env) goStrings(collection C.jobject) (all []string) {
	e.each(collection, func(o C.jobject) { all = append(all, e.goString(o)) })
	return all
}

// each calls f for each element of a Collection, which may be null. The reference is valid only
// until f returns.
func (e env) each(collection C.jobject, f func(C.jobject)) {
	if collection == 0 {
		return
	}
	it := e.callObject(collection, "iterator", "()Ljava/util/Iterator;")
	defer e.release(it)
	hasNext := e.method(it, "hasNext", "()Z")
	for C.CallBooleanMethodA(e.jni, it, hasNext, nil) != 0 {
		o := e.callObject(it, "next", "()Ljava/lang/Object;")
		f(o)
		e.release(o)
	}
	e.check()
}

// newMessage converts m to a Java message of a class such as org.apache.mesos.Protos$Offer.
func (e env) newMessage(class string, m proto.Message) C.jobject {
	b, err := proto.MarshalOptions{AllowPartial: true}.Marshal(m)
	if err != nil {
		panic(err)
	}
	array := e.newBytes(b)
	defer e.release(array)
	c := e.class(class)
	defer e.release(C.jobject(c))
	return e.callStatic(c, "parseFrom", "([B)"+signature(class), object(array))
}

// newList creates an empty ArrayList.
func (e env) newList() C.jobject { return e.newObject(e.jdkClass("java/util/ArrayList"), "()V") }

// add appends element to list and releases the reference to element.
func (e env) add(list, element C.jobject) {
	add := e.method(list, "add", "(Ljava/lang/Object;)Z")
	args := []C.jvalue{object(element)}
	C.CallBooleanMethodA(e.jni, list, add, argsPtr(args))
	e.check()
	e.release(element)
}

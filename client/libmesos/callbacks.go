//go:build libmesos

package main

// #include <stdlib.h>
// #include "jnicalls.h"
import "C"

import (
	"errors"
	"runtime"
	"unsafe"
)

// peer invokes callbacks on the framework's Java Scheduler or Executor, which it finds in a field of
// the Java driver object. All callbacks run on one thread; see enter.
type peer struct {
	driver     C.jobject // a weak reference, so that an unused driver can be finalized
	field, sig string    // name and JNI type of the driver's field that holds the framework's object
	thread     string    // name of the thread that makes callbacks
	env        env       // JNI environment of that thread
}

// errThrown is the error of a callback that threw an exception, or whose Java object was finalized.
var errThrown = errors.New("callback failed")

// newPeer returns a peer for a Java driver. field and class are the name and Java type of the field
// that holds the framework's object, and thread is the name for the callback thread.
func newPeer(e env, driver C.jobject, field, class, thread string) *peer {
	return &peer{driver: C.NewWeakGlobalRef(e.jni, driver), field: field, sig: signature(class), thread: thread}
}

// enter attaches the calling goroutine's thread to the JVM. That goroutine must make all callbacks,
// and call leave after the last one.
func (p *peer) enter() (leave func()) {
	runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
	name := C.CString(p.thread)
	defer C.free(unsafe.Pointer(name))
	if C.AttachCurrentThreadAsDaemon(jvm, &p.env.jni, name) != C.JNI_OK {
		log.Error("can't attach the callback thread to the JVM; the driver aborts at its first callback")
		return func() {}
	}
	_ = p.try(func(e env) {
		// Frameworks load their classes with the thread's context class loader. Use that of the Java
		// thread that loaded this library.
		thread := e.callStatic(e.jdkClass("java/lang/Thread"), "currentThread", "()Ljava/lang/Thread;")
		e.callVoid(thread, "setContextClassLoader", "(Ljava/lang/ClassLoader;)V", object(loader))
	})
	return func() { C.DetachCurrentThread(jvm) }
}

// localRefs is the number of JNI local references reserved for each callback.
const localRefs = 32

// try runs f, which calls Java, and then releases the local references that f created. If Java
// throws or f panics, try prints the cause and returns errThrown.
func (p *peer) try(f func(env)) (err error) {
	if p.env.jni == nil { // enter could not attach the thread
		return errThrown
	}
	if C.PushLocalFrame(p.env.jni, localRefs) != 0 {
		C.ExceptionClear(p.env.jni)
		return errThrown
	}
	defer C.PopLocalFrame(p.env.jni)
	defer func() {
		switch r := recover().(type) {
		case nil:
			return
		case thrown: // env's helpers panic with this value when Java throws
			C.ExceptionDescribe(p.env.jni)
			C.ExceptionClear(p.env.jni)
		default:
			log.Error("callback failed", "err", r)
		}
		err = errThrown
	}()
	f(p.env)
	return nil
}

// call invokes a void method of the framework's Scheduler or Executor. The method's first parameter
// is always the driver, and driverClass is its Java type. For the other parameters, types holds the
// concatenated JNI signatures and args creates the values; args is nil if there are none.
func (p *peer) call(method, driverClass, types string, args func(env) []C.jvalue) error {
	return p.try(func(e env) {
		driver := C.NewLocalRef(e.jni, p.driver) // a strong reference, or null (0) if it was collected
		if driver == 0 {
			panic("the driver was finalized")
		}
		framework := e.getObject(driver, p.field, p.sig)
		e.notNull(framework, p.field)
		all := []C.jvalue{object(driver)}
		if args != nil {
			all = append(all, args(e)...)
		}
		e.callVoid(framework, method, "("+signature(driverClass)+types+")V", all...)
	})
}

// forget deletes the weak reference to the driver. Call it when the driver is finalized.
func (p *peer) forget(e env) { C.DeleteWeakGlobalRef(e.jni, p.driver) }

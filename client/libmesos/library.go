//go:build libmesos

package main

// #include <stdlib.h>
// #include "jnicalls.h"
import "C"

import (
	"strings"
	"unsafe"
)

// Set by JNI_OnLoad, constant after that.
var (
	jvm *C.JavaVM
	// loader is the context class loader of the thread that loaded the library. It is saved because
	// threads that Go attaches use the system class loader, which may not find org.apache.mesos.
	loader C.jobject
)

// JNI_OnLoad is called when Java loads the library. It sets jvm and loader, and the Java flag
// MesosNativeLibrary.loaded.
//
//export JNI_OnLoad
func JNI_OnLoad(vm *C.JavaVM, _ unsafe.Pointer) C.jint {
	var jni *C.JNIEnv
	if C.GetEnv(vm, &jni) != C.JNI_OK {
		return C.JNI_ERR
	}
	jvm = vm
	return native(jni, func(e env) C.jint {
		thread := e.callStatic(e.jdkClass("java/lang/Thread"), "currentThread", "()Ljava/lang/Thread;")
		loader = C.NewGlobalRef(jni, e.callObject(thread, "getContextClassLoader", "()Ljava/lang/ClassLoader;"))
		library := e.class("org.apache.mesos.MesosNativeLibrary")
		C.SetStaticBooleanField(jni, library, member(e, library, "loaded", "Z", getStaticField), C.JNI_TRUE)
		return C.JNI_VERSION_1_6
	})
}

func getStaticField(e *C.JNIEnv, c C.jclass, name, sig *C.char) C.jfieldID {
	return C.GetStaticFieldID(e, c, name, sig)
}

// class returns a class from the framework's class path, by its dotted name, such as "a.b.C".
func (e env) class(name string) C.jclass {
	s := e.newASCIIString(name)
	defer e.release(s)
	if loader == 0 { // null: the thread that loaded the library had no context class loader
		return e.jdkClass(strings.ReplaceAll(name, ".", "/")) // JNI's default lookup
	}
	return C.jclass(e.callObject(loader, "loadClass", "(Ljava/lang/String;)Ljava/lang/Class;", object(s)))
}

// signature returns the JNI type signature of a class: "a.b.C" becomes "La/b/C;".
func signature(class string) string { return "L" + strings.ReplaceAll(class, ".", "/") + ";" }

// The Mesos release that this library reports. The Java classes use it to decide which native
// methods to call.
const major, minor, patch = 1, 11, 0

// Java_org_apache_mesos_MesosNativeLibrary__1version implements MesosNativeLibrary._version. JNI
// spells an underscore as "_1".
//
//export Java_org_apache_mesos_MesosNativeLibrary__1version
func Java_org_apache_mesos_MesosNativeLibrary__1version(jni *C.JNIEnv, _ C.jclass) C.jobject {
	return native(jni, func(e env) C.jobject {
		return e.newObject(e.class("org.apache.mesos.MesosNativeLibrary$Version"), "(JJJ)V", long(major), long(minor), long(patch))
	})
}

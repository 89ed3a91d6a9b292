//go:build libmesos

// Command libmesos is the library libmesos.so, which frameworks on the JVM load: the
// classes of org.apache.mesos call native methods, which this package implements. `make libmesos`
// builds it, with the build tag libmesos so that the other packages need neither C nor a JDK.
//
//	framework ──► MesosSchedulerDriver.java ──► schedulerdriver.go ──► client/libmesos/driver ──► master
//
// Messages pass between Java and Go as bytes: Java's org.apache.mesos.Protos and our
// mesos.v1 have the same fields under the same numbers.
//
// The library runs in the framework's process. Invariants:
//  1. A native method never crashes the process: a Go panic becomes a Java exception.
//  2. Java is only called by threads that are attached to the JVM, and nothing is
//     called while an exception is pending.
//  3. A Java object that has a Go counterpart refers to it by a number, the handle.
//     The object stores the handle in a long field and releases it in finalize. Calls
//     with an unknown or released handle do nothing.
package main

// main is never called, but -buildmode=c-shared requires it.
func main() {}

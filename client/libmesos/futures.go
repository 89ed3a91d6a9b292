//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mezzo/client/libmesos/state"
)

// future is an asynchronous operation on a State, which Java sees as a Future. Java has one future
// class per operation; jars before 0.22.1 have one set of AbstractState methods per operation
// instead. futures.c defines all these native methods and forwards them to this file.
type future struct {
	done   chan struct{} // closed when result and err are set
	result any
	err    error
	ctx    context.Context // ended by cancel
	cancel context.CancelFunc
}

// newFuture runs do in a new goroutine.
func newFuture(do func(context.Context) (any, error)) *future {
	f := &future{done: make(chan struct{})}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	go func() {
		defer close(f.done)
		f.result, f.err = do(f.ctx)
	}()
	return f
}

func (f *future) isDone() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}

func (f *future) isCancelled() bool { return f.isDone() && errors.Is(f.err, context.Canceled) }

// onFuture implements a boolean method of a Java future. It calls f with the future that the handle
// identifies, and converts the result for Java. An unknown handle gives false.
func onFuture(jni *C.JNIEnv, handle C.jlong, f func(*future) bool) C.jboolean {
	return native(jni, func(env) C.jboolean {
		if it := valueOf[*future](handle); it != nil && f(it) {
			return C.JNI_TRUE
		}
		return C.JNI_FALSE
	})
}

// futureOf returns the field "future" of a Java future. It holds a handle: the number by which Java
// refers to the Go value.
//
//export futureOf
func futureOf(jni *C.JNIEnv, self C.jobject) C.jlong {
	return native(jni, func(e env) C.jlong { return e.getLong(self, "future") })
}

// futureCancel implements Future.cancel. It waits for the operation to end, and returns false if the
// operation completed regardless.
//
//export futureCancel
func futureCancel(jni *C.JNIEnv, handle C.jlong) C.jboolean {
	return onFuture(jni, handle, func(f *future) bool {
		f.cancel()
		<-f.done
		return f.isCancelled()
	})
}

//export futureIsCancelled
func futureIsCancelled(jni *C.JNIEnv, handle C.jlong) C.jboolean {
	return onFuture(jni, handle, (*future).isCancelled)
}

//export futureIsDone
func futureIsDone(jni *C.JNIEnv, handle C.jlong) C.jboolean {
	return onFuture(jni, handle, (*future).isDone)
}

//export futureFinalize
func futureFinalize(jni *C.JNIEnv, handle C.jlong) {
	native(jni, func(env) (_ void) { dropHandle(handle); return }) // does not cancel the operation
}

//export futureGet
func futureGet(jni *C.JNIEnv, handle C.jlong) C.jobject {
	return native(jni, func(e env) C.jobject { return e.await(valueOf[*future](handle), nil) })
}

// futureGetFor implements Future.get with a timeout.
//
//export futureGetFor
func futureGetFor(jni *C.JNIEnv, handle, timeout C.jlong, unit C.jobject) C.jobject {
	return native(jni, func(e env) C.jobject {
		t := time.NewTimer(e.duration(timeout, unit))
		defer t.Stop()
		return e.await(valueOf[*future](handle), t.C)
	})
}

// await waits for the result and returns it to Java. It throws the exceptions that
// java.util.concurrent.Future documents. If timeout is nil, it waits indefinitely.
func (e env) await(f *future, timeout <-chan time.Time) C.jobject {
	if f == nil {
		e.throw("java/lang/IllegalStateException", "this future has no operation")
		return 0
	}
	select {
	case <-f.done:
	case <-timeout:
		e.throw("java/util/concurrent/TimeoutException", "the state did not answer in time")
		return 0
	}
	switch {
	case errors.Is(f.err, context.Canceled):
		e.throw("java/util/concurrent/CancellationException", "cancelled")
		return 0
	case f.err != nil:
		exception := e.newObject(e.jdkClass("java/util/concurrent/ExecutionException"), "(Ljava/lang/String;Ljava/lang/Throwable;)V",
			object(e.newString(f.err.Error())), object(0)) // the cause is null
		C.Throw(e.jni, exception)
		return 0
	}
	switch r := f.result.(type) {
	case *state.Variable: // from Fetch or Store
		if r == nil {
			return 0 // null: another process changed the variable first
		}
		return e.newVariable(r)
	case bool: // from Expunge
		jboolean := 0
		if r {
			jboolean = 1
		}
		return e.callStatic(e.jdkClass("java/lang/Boolean"), "valueOf", "(Z)Ljava/lang/Boolean;", integer(jboolean))
	case []string: // from Names
		list := e.newList()
		for _, s := range r {
			e.add(list, e.newString(s))
		}
		return e.callObject(list, "iterator", "()Ljava/util/Iterator;")
	}
	panic(fmt.Sprintf("result of type %T", f.result))
}

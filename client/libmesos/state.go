//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import (
	"context"
	"math"
	"os"
	"time"

	"mezzo/client/libmesos/state"
)

// The native methods of org.apache.mesos.state: ZooKeeperState, LevelDBState, LogState,
// their base class AbstractState, and Variable. Futures are in futures.go. JNI dictates the
// function names. The constants ending in Handle name the Java fields that hold handles: numbers
// by which Java objects refer to Go values (see handles.go).
//
// native (jni.go) wraps each method's body and turns panics into Java exceptions. A C.jobject of 0
// is Java's null.

const (
	stateHandle    = "__state"
	variableHandle = "__variable"
)

// duration converts an amount and its Java TimeUnit to a Duration, capped to avoid overflow.
func (e env) duration(n C.jlong, unit C.jobject) time.Duration {
	e.notNull(unit, "TimeUnit")
	args := []C.jvalue{long(int64(n))}
	ms := C.CallLongMethodA(e.jni, unit, e.method(unit, "toMillis", "(J)J"), argsPtr(args))
	e.check()
	const maxMillis = int64(math.MaxInt64 / time.Millisecond)
	return time.Duration(min(int64(ms), maxMillis)) * time.Millisecond
}

// openState calls open and saves a handle for the resulting Store in self, a Java State. If open
// fails, it throws IllegalStateException.
func openState(e env, self C.jobject, open func() (state.Store, error)) {
	s, err := open()
	if err != nil {
		e.throw("java/lang/IllegalStateException", err.Error())
		return
	}
	e.setLong(self, stateHandle, newHandle(s))
}

// openZooKeeper implements both constructors of ZooKeeperState. scheme and credentials may be null.
func openZooKeeper(jni *C.JNIEnv, self, servers C.jobject, timeout C.jlong, unit, znode C.jobject, scheme, credentials C.jobject) {
	native(jni, func(e env) (_ void) {
		cfg := state.ZooKeeperConfig{Servers: e.goString(servers), Timeout: e.duration(timeout, unit), Znode: e.goString(znode), Log: log}
		if scheme != 0 && credentials != 0 {
			cfg.Scheme, cfg.Credentials = e.goString(scheme), e.bytes(credentials)
		}
		openState(e, self, func() (state.Store, error) { return state.NewZooKeeper(cfg) })
		return
	})
}

//export Java_org_apache_mesos_state_ZooKeeperState_initialize__Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2
func Java_org_apache_mesos_state_ZooKeeperState_initialize__Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2(
	jni *C.JNIEnv, self, servers C.jobject, timeout C.jlong, unit, znode C.jobject,
) {
	openZooKeeper(jni, self, servers, timeout, unit, znode, 0, 0)
}

//export Java_org_apache_mesos_state_ZooKeeperState_initialize__Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2Ljava_lang_String_2_3B
func Java_org_apache_mesos_state_ZooKeeperState_initialize__Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2Ljava_lang_String_2_3B(
	jni *C.JNIEnv, self, servers C.jobject, timeout C.jlong, unit, znode, scheme, credentials C.jobject,
) {
	openZooKeeper(jni, self, servers, timeout, unit, znode, scheme, credentials)
}

//export Java_org_apache_mesos_state_LevelDBState_initialize
func Java_org_apache_mesos_state_LevelDBState_initialize(jni *C.JNIEnv, self, dir C.jobject) {
	native(jni, func(e env) (_ void) {
		path := e.goString(dir)
		openState(e, self, func() (state.Store, error) { return state.OpenLevelDB(path) })
		return
	})
}

// replicaConfig returns the settings that the Java classes Log and LogState have in common.
func replicaConfig(dir string, quorum int) state.ReplicaConfig {
	return state.ReplicaConfig{
		Dir: dir, Quorum: quorum, Log: log,
		IP: os.Getenv("LIBPROCESS_IP"), Advertise: os.Getenv("LIBPROCESS_ADVERTISE_IP"), Port: os.Getenv("LIBPROCESS_PORT"),
	}
}

//export Java_org_apache_mesos_state_LogState_initialize
func Java_org_apache_mesos_state_LogState_initialize(
	jni *C.JNIEnv, self, servers C.jobject, timeout C.jlong, unit, znode C.jobject, quorum C.jlong, dir C.jobject, _ C.jint,
) {
	native(jni, func(e env) (_ void) {
		cfg := replicaConfig(e.goString(dir), int(quorum))
		if all := e.goString(servers); all != "" {
			cfg.ZooKeeper = zooKeeperURL(all, "" /* login */, e.goString(znode))
		}
		openState(e, self, func() (state.Store, error) {
			r, err := state.OpenReplica(cfg)
			if err != nil {
				return nil, err
			}
			return state.NewLog(r), nil
		})
		return
	})
}

// closeState implements finalize: it drops the State's handle and closes its Store.
func closeState(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		if s, ok := dropHandle(e.getLong(self, stateHandle)).(state.Store); ok {
			go func() { // don't block the JVM's only finalizer thread
				if err := s.Close(); err != nil {
					log.Warn("can't close the state", "err", err)
				}
			}()
		}
		return
	})
}

//export Java_org_apache_mesos_state_AbstractState_finalize
func Java_org_apache_mesos_state_AbstractState_finalize(jni *C.JNIEnv, self C.jobject) {
	closeState(jni, self)
}

//export Java_org_apache_mesos_state_LogState_finalize
func Java_org_apache_mesos_state_LogState_finalize(jni *C.JNIEnv, self C.jobject) {
	closeState(jni, self)
}

// startStateOp starts an operation on a State and returns the handle of its future. prepare reads
// the Java arguments on the calling thread. The function that it returns runs in another goroutine
// and must not call Java.
func startStateOp(jni *C.JNIEnv, self C.jobject, prepare func(env) func(context.Context, state.Store) (any, error)) C.jlong {
	return native(jni, func(e env) C.jlong {
		s := valueOf[state.Store](e.getLong(self, stateHandle))
		if s == nil {
			e.throw("java/lang/IllegalStateException", "this State was not opened")
			return 0
		}
		do := prepare(e)
		return newHandle(newFuture(func(ctx context.Context) (any, error) { return do(ctx, s) }))
	})
}

// variable returns the Go value behind a Java Variable. It throws IllegalStateException if the
// handle is unknown.
func (e env) variable(v C.jobject) *state.Variable {
	e.notNull(v, "Variable")
	value := valueOf[*state.Variable](e.getLong(v, variableHandle))
	if value == nil {
		e.throw("java/lang/IllegalStateException", "this Variable was not fetched from a State")
		panic(thrown{}) // e.throw returns normally, so unwind to the native wrapper
	}
	return value
}

//export Java_org_apache_mesos_state_AbstractState__1_1fetch
func Java_org_apache_mesos_state_AbstractState__1_1fetch(jni *C.JNIEnv, self, name C.jobject) C.jlong {
	return startStateOp(jni, self, func(e env) func(context.Context, state.Store) (any, error) {
		n := e.goString(name)
		return func(ctx context.Context, s state.Store) (any, error) { return s.Fetch(ctx, n) }
	})
}

//export Java_org_apache_mesos_state_AbstractState__1_1store
func Java_org_apache_mesos_state_AbstractState__1_1store(jni *C.JNIEnv, self, variable C.jobject) C.jlong {
	return startStateOp(jni, self, func(e env) func(context.Context, state.Store) (any, error) {
		v := e.variable(variable)
		return func(ctx context.Context, s state.Store) (any, error) { return s.Store(ctx, v) }
	})
}

//export Java_org_apache_mesos_state_AbstractState__1_1expunge
func Java_org_apache_mesos_state_AbstractState__1_1expunge(jni *C.JNIEnv, self, variable C.jobject) C.jlong {
	return startStateOp(jni, self, func(e env) func(context.Context, state.Store) (any, error) {
		v := e.variable(variable)
		return func(ctx context.Context, s state.Store) (any, error) { return s.Expunge(ctx, v) }
	})
}

//export Java_org_apache_mesos_state_AbstractState__1_1names
func Java_org_apache_mesos_state_AbstractState__1_1names(jni *C.JNIEnv, self C.jobject) C.jlong {
	return startStateOp(jni, self, func(env) func(context.Context, state.Store) (any, error) {
		return func(ctx context.Context, s state.Store) (any, error) { return s.Names(ctx) }
	})
}

// newVariable creates a Java Variable.
func (e env) newVariable(v *state.Variable) C.jobject {
	o := e.newObject(e.class("org.apache.mesos.state.Variable"), "()V")
	e.setLong(o, variableHandle, newHandle(v))
	return o
}

//export Java_org_apache_mesos_state_Variable_value
func Java_org_apache_mesos_state_Variable_value(jni *C.JNIEnv, self C.jobject) C.jbyteArray {
	return native(jni, func(e env) C.jbyteArray { return C.jbyteArray(e.newBytes(e.variable(self).Value)) })
}

//export Java_org_apache_mesos_state_Variable_mutate
func Java_org_apache_mesos_state_Variable_mutate(jni *C.JNIEnv, self, value C.jobject) C.jobject {
	return native(jni, func(e env) C.jobject { return e.newVariable(e.variable(self).Mutate(e.bytes(value))) })
}

//export Java_org_apache_mesos_state_Variable_finalize
func Java_org_apache_mesos_state_Variable_finalize(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) { dropHandle(e.getLong(self, variableHandle)); return })
}

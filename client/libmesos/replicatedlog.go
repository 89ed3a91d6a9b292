//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"mezzo/client/libmesos/state"
	"mezzo/replog"
)

// The native methods of org.apache.mesos.Log, Log.Reader and Log.Writer, which give frameworks
// a replicated log of their own. JNI dictates the function names. The constants ending in Handle
// name the Java fields that hold handles (see handles.go). In a JNI name, _00024 stands for the "$"
// of a nested class, and an overloaded method has its argument types after "__".
//
// native (jni.go) wraps each method's body and turns panics into Java exceptions. A C.jobject of 0
// is Java's null.

const (
	logHandle    = "__log"
	writerHandle = "__writer"
	javaPosition = "org.apache.mesos.Log$Position"
)

// zooKeeperURL returns the zk:// URL of a znode. login is "user:password", or empty.
func zooKeeperURL(servers, login, znode string) string {
	if login != "" {
		login += "@"
	}
	return "zk://" + login + servers + "/" + strings.Trim(znode, "/")
}

// openLog opens a replica and stores its handle in self, which is a Java Log. On failure it throws
// an exception.
func openLog(e env, self C.jobject, cfg state.ReplicaConfig) {
	r, err := state.OpenReplica(cfg)
	if err != nil {
		e.throw("java/lang/IllegalStateException", err.Error())
		return
	}
	e.setLong(self, logHandle, newHandle(r))
}

//export Java_org_apache_mesos_Log_initialize__ILjava_lang_String_2Ljava_util_Set_2
func Java_org_apache_mesos_Log_initialize__ILjava_lang_String_2Ljava_util_Set_2(
	jni *C.JNIEnv, self C.jobject, quorum C.jint, dir, pids C.jobject,
) {
	native(jni, func(e env) (_ void) {
		cfg := replicaConfig(e.goString(dir), int(quorum))
		for _, pid := range e.goStrings(pids) { // "log-replica(1)@10.0.0.1:5050"
			cfg.Peers = append(cfg.Peers, pid[strings.LastIndexByte(pid, '@')+1:])
		}
		openLog(e, self, cfg)
		return
	})
}

//export Java_org_apache_mesos_Log_initialize__ILjava_lang_String_2Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2
func Java_org_apache_mesos_Log_initialize__ILjava_lang_String_2Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2(
	jni *C.JNIEnv, self C.jobject, quorum C.jint, dir, servers C.jobject, timeout C.jlong, unit, znode C.jobject,
) {
	native(jni, func(e env) (_ void) {
		cfg := replicaConfig(e.goString(dir), int(quorum))
		cfg.ZooKeeper = zooKeeperURL(e.goString(servers), "", e.goString(znode))
		openLog(e, self, cfg)
		return
	})
}

//export Java_org_apache_mesos_Log_initialize__ILjava_lang_String_2Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2Ljava_lang_String_2_3B
func Java_org_apache_mesos_Log_initialize__ILjava_lang_String_2Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2Ljava_lang_String_2_3B(
	jni *C.JNIEnv, self C.jobject, quorum C.jint, dir, servers C.jobject, timeout C.jlong, unit, znode, scheme, credentials C.jobject,
) {
	native(jni, func(e env) (_ void) {
		if s := e.goString(scheme); s != "digest" {
			e.throw("java/lang/IllegalArgumentException", "unsupported ZooKeeper authentication scheme "+s+": use digest")
			return
		}
		cfg := replicaConfig(e.goString(dir), int(quorum))
		cfg.ZooKeeper = zooKeeperURL(e.goString(servers), string(e.bytes(credentials)), e.goString(znode))
		openLog(e, self, cfg)
		return
	})
}

//export Java_org_apache_mesos_Log_finalize
func Java_org_apache_mesos_Log_finalize(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		if r, ok := dropHandle(e.getLong(self, logHandle)).(*state.Replica); ok {
			go func() { _ = r.Close() }() // don't block the JVM's only finalizer thread
		}
		return
	})
}

// replica returns the replica of a Java Log. If the Log is not open, it aborts the native method
// with an exception. Readers and Writers keep a reference to their Log, so the replica is not closed
// while they use it.
func (e env) replica(log C.jobject) *state.Replica {
	e.notNull(log, "Log")
	r := valueOf[*state.Replica](e.getLong(log, logHandle))
	if r == nil {
		e.throw("java/lang/IllegalStateException", "this Log was not opened")
		panic(thrown{})
	}
	return r
}

func (e env) newPosition(p uint64) C.jobject {
	return e.newObject(e.class(javaPosition), "(J)V", long(int64(p)))
}

func (e env) position(p C.jobject) uint64 {
	e.notNull(p, "Position")
	return uint64(e.getLong(p, "value"))
}

// throwLogError throws TimeoutException if err is a timeout. Otherwise it throws the given class,
// which must be nested in Log, such as "WriterFailedException".
func (e env) throwLogError(class string, err error) {
	if errors.Is(err, context.DeadlineExceeded) {
		e.throw("java/util/concurrent/TimeoutException", "the log did not answer in time")
		return
	}
	C.Throw(e.jni, e.newObject(e.class("org.apache.mesos.Log$"+class), "("+javaString+")V", object(e.newString(err.Error()))))
}

//export Java_org_apache_mesos_Log_00024Reader_initialize
func Java_org_apache_mesos_Log_00024Reader_initialize(jni *C.JNIEnv, self, log C.jobject) {
	native(jni, func(e env) (_ void) { e.replica(log); return }) // only checks that the Log is open
}

//export Java_org_apache_mesos_Log_00024Reader_finalize
func Java_org_apache_mesos_Log_00024Reader_finalize(*C.JNIEnv, C.jobject) {}

// readerReplica returns the replica that a Reader reads.
func (e env) readerReplica(self C.jobject) *state.Replica {
	return e.replica(e.getObject(self, "log", "Lorg/apache/mesos/Log;"))
}

//export Java_org_apache_mesos_Log_00024Reader_beginning
func Java_org_apache_mesos_Log_00024Reader_beginning(jni *C.JNIEnv, self C.jobject) C.jobject {
	return native(jni, func(e env) C.jobject { return e.newPosition(e.readerReplica(self).Begin()) })
}

// lastPosition returns the position of the last entry, which Mesos calls the ending. r.End is the
// position after it. If r.End is 0, the result is 0.
func lastPosition(r *state.Replica) uint64 { return max(r.End(), 1) - 1 }

//export Java_org_apache_mesos_Log_00024Reader_ending
func Java_org_apache_mesos_Log_00024Reader_ending(jni *C.JNIEnv, self C.jobject) C.jobject {
	return native(jni, func(e env) C.jobject { return e.newPosition(lastPosition(e.readerReplica(self))) })
}

// catchup returns at once, because replicas copy the log by themselves.
//
//export Java_org_apache_mesos_Log_00024Reader_catchup
func Java_org_apache_mesos_Log_00024Reader_catchup(jni *C.JNIEnv, self C.jobject, timeout C.jlong, unit C.jobject) C.jobject {
	return Java_org_apache_mesos_Log_00024Reader_ending(jni, self)
}

//export Java_org_apache_mesos_Log_00024Reader_read
func Java_org_apache_mesos_Log_00024Reader_read(jni *C.JNIEnv, self, from, to C.jobject, timeout C.jlong, unit C.jobject) C.jobject {
	return native(jni, func(e env) C.jobject {
		r, first, end := e.readerReplica(self), e.position(from), e.position(to)+1 // Java's range is inclusive
		list, entry := e.newList(), e.class("org.apache.mesos.Log$Entry")
		for it, err := range r.Read(first, end) {
			if err != nil {
				e.throwLogError("OperationFailedException", err)
				return 0
			}
			p, data := e.newPosition(it.Position), e.newBytes(it.Data)
			e.add(list, e.newObject(entry, "(Lorg/apache/mesos/Log$Position;[B)V", object(p), object(data)))
			e.release(p)
			e.release(data)
		}
		return list
	})
}

// writer is the Go counterpart of a Log.Writer. It has the exclusive right to append until another
// writer is elected.
type writer struct {
	replica *state.Replica

	mu       sync.Mutex
	term     *replog.Term // nil if the election failed
	electErr error        // why the election failed
}

//export Java_org_apache_mesos_Log_00024Writer_initialize
func Java_org_apache_mesos_Log_00024Writer_initialize(jni *C.JNIEnv, self, log C.jobject, timeout C.jlong, unit C.jobject, retries C.jint) {
	native(jni, func(e env) (_ void) {
		r := e.replica(log)
		// Instead of retrying, run one election with the time of all attempts together.
		ctx, cancel := context.WithTimeout(context.Background(), e.duration(timeout, unit)*time.Duration(max(retries, 0)+1))
		defer cancel()
		w := &writer{replica: r}
		if w.term, w.electErr = r.Elect(ctx); w.electErr != nil {
			w.term = nil
		}
		e.setLong(self, writerHandle, newHandle(w)) // the first append reports a failed election
		return
	})
}

//export Java_org_apache_mesos_Log_00024Writer_finalize
func Java_org_apache_mesos_Log_00024Writer_finalize(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		if w, ok := dropHandle(e.getLong(self, writerHandle)).(*writer); ok && w.term != nil {
			go func() {
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				defer cancel()
				_ = w.term.Resign(ctx)
			}()
		}
		return
	})
}

// writerOp is an append or a truncation. It returns once a Reader of the same Log sees its effect, which is a moment after a
// majority has the entry.
type writerOp func(context.Context, *writer) (position uint64, err error)

// runWriterOp runs an append or truncate on self, a Java Writer, and returns the resulting Position.
// prepare reads the Java arguments and returns the operation.
func runWriterOp(jni *C.JNIEnv, self C.jobject, timeout C.jlong, unit C.jobject, prepare func(env) writerOp) C.jobject {
	return native(jni, func(e env) C.jobject {
		w := valueOf[*writer](e.getLong(self, writerHandle))
		if w == nil {
			e.throw("java/lang/IllegalStateException", "this Writer was not opened")
			return 0
		}
		f := prepare(e)
		ctx, cancel := context.WithTimeout(context.Background(), e.duration(timeout, unit))
		defer cancel()
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.term == nil {
			e.throwLogError("WriterFailedException", w.electErr)
			return 0
		}
		p, err := f(ctx, w)
		if err != nil {
			e.throwLogError("WriterFailedException", err)
			return 0
		}
		return e.newPosition(p)
	})
}

//export Java_org_apache_mesos_Log_00024Writer_append
func Java_org_apache_mesos_Log_00024Writer_append(jni *C.JNIEnv, self, data C.jobject, timeout C.jlong, unit C.jobject) C.jobject {
	return runWriterOp(jni, self, timeout, unit, func(e env) writerOp {
		b := e.bytes(data)
		return func(ctx context.Context, w *writer) (uint64, error) {
			p, err := w.term.AppendWait(ctx, b)
			if err == nil {
				_, err = w.replica.Wait(ctx, p)
			}
			return p, err
		}
	})
}

//export Java_org_apache_mesos_Log_00024Writer_truncate
func Java_org_apache_mesos_Log_00024Writer_truncate(jni *C.JNIEnv, self, to C.jobject, timeout C.jlong, unit C.jobject) C.jobject {
	return runWriterOp(jni, self, timeout, unit, func(e env) writerOp {
		p := e.position(to)
		return func(ctx context.Context, w *writer) (uint64, error) {
			done := make(chan error, 1)
			if err := w.term.Truncate(ctx, p, func(err error) { done <- err }); err != nil {
				return 0, err
			}
			select {
			case err := <-done:
				// The truncation is an entry, so the log's beginning moves together with its end.
				for end := w.replica.End(); err == nil && w.replica.Begin() < p; {
					end, err = w.replica.Wait(ctx, end)
				}
				return p, err
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}
	})
}

//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/client/libmesos/driver"
)

// The native methods of org.apache.mesos.MesosExecutorDriver. The JVM looks them up by name, so the
// names must not change.
//
// native (jni.go) wraps each method's body and turns panics into Java exceptions. A C.jobject of 0
// is Java's null.

// executorHandle is the Java field that holds the handle of the executorPeer (see handles.go).
const executorHandle = "__driver"

// executorPeer is the Go counterpart of a Java MesosExecutorDriver.
type executorPeer struct {
	*driver.ExecutorDriver
	java *javaExecutor
}

// onExecutor calls f with the Go driver behind the Java object self, and converts the resulting
// status for Java.
func onExecutor(jni *C.JNIEnv, self C.jobject, f func(env, *driver.ExecutorDriver) driver.Status) C.jobject {
	return native(jni, func(e env) C.jobject {
		d := valueOf[*executorPeer](e.getLong(self, executorHandle))
		if d == nil {
			return e.status(driver.NotStarted)
		}
		return e.status(f(e, d.ExecutorDriver))
	})
}

//export Java_org_apache_mesos_MesosExecutorDriver_initialize
func Java_org_apache_mesos_MesosExecutorDriver_initialize(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		// The Java driver keeps the framework's Executor in its field "executor". Callbacks run on a
		// thread named "mesos-executor", which java.enter attaches to the JVM.
		java := &javaExecutor{newPeer(e, self, "executor", "org.apache.mesos.Executor", "mesos-executor")}
		d := driver.NewExecutorDriver(driver.ExecutorConfig{Log: log, Enter: java.enter}, java)
		e.setLong(self, executorHandle, newHandle(&executorPeer{d, java}))
		return
	})
}

//export Java_org_apache_mesos_MesosExecutorDriver_finalize
func Java_org_apache_mesos_MesosExecutorDriver_finalize(jni *C.JNIEnv, self C.jobject) {
	native(jni, func(e env) (_ void) {
		if d, ok := dropHandle(e.getLong(self, executorHandle)).(*executorPeer); ok {
			d.Abort()
			d.java.forget(e) // deletes the JNI reference to the Java driver
		}
		return
	})
}

//export Java_org_apache_mesos_MesosExecutorDriver_start
func Java_org_apache_mesos_MesosExecutorDriver_start(jni *C.JNIEnv, self C.jobject) C.jobject {
	return onExecutor(jni, self, func(_ env, d *driver.ExecutorDriver) driver.Status { return d.Start() })
}

//export Java_org_apache_mesos_MesosExecutorDriver_stop
func Java_org_apache_mesos_MesosExecutorDriver_stop(jni *C.JNIEnv, self C.jobject) C.jobject {
	return onExecutor(jni, self, func(_ env, d *driver.ExecutorDriver) driver.Status { return d.Stop() })
}

//export Java_org_apache_mesos_MesosExecutorDriver_abort
func Java_org_apache_mesos_MesosExecutorDriver_abort(jni *C.JNIEnv, self C.jobject) C.jobject {
	return onExecutor(jni, self, func(_ env, d *driver.ExecutorDriver) driver.Status { return d.Abort() })
}

//export Java_org_apache_mesos_MesosExecutorDriver_join
func Java_org_apache_mesos_MesosExecutorDriver_join(jni *C.JNIEnv, self C.jobject) C.jobject {
	return onExecutor(jni, self, func(_ env, d *driver.ExecutorDriver) driver.Status { return d.Join() })
}

//export Java_org_apache_mesos_MesosExecutorDriver_sendStatusUpdate
func Java_org_apache_mesos_MesosExecutorDriver_sendStatusUpdate(jni *C.JNIEnv, self, status C.jobject) C.jobject {
	return onExecutor(jni, self, func(e env, d *driver.ExecutorDriver) driver.Status {
		return d.SendStatusUpdate(readAs[v1.TaskStatus](e, status))
	})
}

//export Java_org_apache_mesos_MesosExecutorDriver_sendFrameworkMessage
func Java_org_apache_mesos_MesosExecutorDriver_sendFrameworkMessage(jni *C.JNIEnv, self, data C.jobject) C.jobject {
	return onExecutor(jni, self, func(e env, d *driver.ExecutorDriver) driver.Status {
		return d.SendFrameworkMessage(e.bytes(data))
	})
}

// javaExecutor is a driver.Executor that calls a framework's org.apache.mesos.Executor.
type javaExecutor struct{ *peer }

// notify invokes a method of the Java Executor, with the driver as the first argument. args creates
// the other arguments, and types is the concatenation of their JNI type signatures.
func (x *javaExecutor) notify(method, types string, args func(env) []C.jvalue) error {
	return x.call(method, "org.apache.mesos.ExecutorDriver", types, args)
}

// JNI type signatures of callback arguments. "[B" below is byte[]. The Java API uses the old term
// "slave" for an agent.
const (
	javaExecutorInfo  = "Lorg/apache/mesos/Protos$ExecutorInfo;"
	javaFrameworkInfo = "Lorg/apache/mesos/Protos$FrameworkInfo;"
	javaAgentInfo     = "Lorg/apache/mesos/Protos$SlaveInfo;"
	javaTaskInfo      = "Lorg/apache/mesos/Protos$TaskInfo;"
	javaTaskID        = "Lorg/apache/mesos/Protos$TaskID;"
)

func (x *javaExecutor) Registered(executor *v1.ExecutorInfo, framework *v1.FrameworkInfo, agent *v1.AgentInfo) error {
	return x.notify("registered", javaExecutorInfo+javaFrameworkInfo+javaAgentInfo, func(e env) []C.jvalue {
		return []C.jvalue{
			object(e.newMessage(protos+"ExecutorInfo", executor)), object(e.newMessage(protos+"FrameworkInfo", framework)),
			object(e.newMessage(protos+"SlaveInfo", agent)),
		}
	})
}

func (x *javaExecutor) Reregistered(agent *v1.AgentInfo) error {
	return x.notify("reregistered", javaAgentInfo, func(e env) []C.jvalue {
		return []C.jvalue{object(e.newMessage(protos+"SlaveInfo", agent))}
	})
}

func (x *javaExecutor) Disconnected() error { return x.notify("disconnected", "", nil) }

func (x *javaExecutor) LaunchTask(task *v1.TaskInfo) error {
	return x.notify("launchTask", javaTaskInfo, func(e env) []C.jvalue { return []C.jvalue{object(e.newMessage(protos+"TaskInfo", task))} })
}

func (x *javaExecutor) KillTask(task *v1.TaskID) error {
	return x.notify("killTask", javaTaskID, func(e env) []C.jvalue { return []C.jvalue{object(e.newMessage(protos+"TaskID", task))} })
}

func (x *javaExecutor) FrameworkMessage(data []byte) error {
	return x.notify("frameworkMessage", "[B", func(e env) []C.jvalue { return []C.jvalue{object(e.newBytes(data))} })
}

func (x *javaExecutor) Shutdown() error { return x.notify("shutdown", "", nil) }

func (x *javaExecutor) Error(message string) error {
	return x.notify("error", javaString, func(e env) []C.jvalue { return []C.jvalue{object(e.newString(message))} })
}

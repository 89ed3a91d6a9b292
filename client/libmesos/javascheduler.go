//go:build libmesos

package main

// #include "jnicalls.h"
import "C"

import v1 "mezzo/api/mesos/v1"

// Java class names and JNI type signatures. The Java API uses the old term "slave" for an agent.
const (
	protos          = "org.apache.mesos.Protos$"
	javaDriver      = "org.apache.mesos.SchedulerDriver"
	javaString      = "Ljava/lang/String;"
	javaFrameworkID = "Lorg/apache/mesos/Protos$FrameworkID;"
	javaMasterInfo  = "Lorg/apache/mesos/Protos$MasterInfo;"
	javaOfferID     = "Lorg/apache/mesos/Protos$OfferID;"
	javaStatus      = "Lorg/apache/mesos/Protos$TaskStatus;"
	javaExecutorID  = "Lorg/apache/mesos/Protos$ExecutorID;"
	javaAgentID     = "Lorg/apache/mesos/Protos$SlaveID;"
)

// javaScheduler is a driver.Scheduler that calls a framework's org.apache.mesos.Scheduler.
type javaScheduler struct{ *peer }

// notify invokes a method of the Java Scheduler, with the driver as the first argument. args creates
// the other arguments, and types is the concatenation of their JNI type signatures ("[B" is byte[],
// "I" is int). It returns an error if the method throws.
func (s *javaScheduler) notify(method, types string, args func(env) []C.jvalue) error {
	return s.call(method, javaDriver, types, args)
}

func (s *javaScheduler) Registered(id *v1.FrameworkID, master *v1.MasterInfo) error {
	return s.notify("registered", javaFrameworkID+javaMasterInfo, func(e env) []C.jvalue {
		return []C.jvalue{object(e.newMessage(protos+"FrameworkID", id)), object(e.newMessage(protos+"MasterInfo", master))}
	})
}

func (s *javaScheduler) Reregistered(master *v1.MasterInfo) error {
	return s.notify("reregistered", javaMasterInfo, func(e env) []C.jvalue {
		return []C.jvalue{object(e.newMessage(protos+"MasterInfo", master))}
	})
}

func (s *javaScheduler) Disconnected() error { return s.notify("disconnected", "", nil) }

func (s *javaScheduler) ResourceOffers(offers []*v1.Offer) error {
	return s.notify("resourceOffers", "Ljava/util/List;", func(e env) []C.jvalue {
		list := e.newList()
		for _, o := range offers {
			e.add(list, e.newMessage(protos+"Offer", o))
		}
		return []C.jvalue{object(list)}
	})
}

func (s *javaScheduler) OfferRescinded(id *v1.OfferID) error {
	return s.notify("offerRescinded", javaOfferID, func(e env) []C.jvalue {
		return []C.jvalue{object(e.newMessage(protos+"OfferID", id))}
	})
}

func (s *javaScheduler) StatusUpdate(status *v1.TaskStatus) error {
	return s.notify("statusUpdate", javaStatus, func(e env) []C.jvalue {
		return []C.jvalue{object(e.newMessage(protos+"TaskStatus", status))}
	})
}

func (s *javaScheduler) FrameworkMessage(executor *v1.ExecutorID, agent *v1.AgentID, data []byte) error {
	return s.notify("frameworkMessage", javaExecutorID+javaAgentID+"[B", func(e env) []C.jvalue {
		return []C.jvalue{
			object(e.newMessage(protos+"ExecutorID", executor)), object(e.newMessage(protos+"SlaveID", agent)), object(e.newBytes(data)),
		}
	})
}

func (s *javaScheduler) AgentLost(agent *v1.AgentID) error {
	return s.notify("slaveLost", javaAgentID, func(e env) []C.jvalue {
		return []C.jvalue{object(e.newMessage(protos+"SlaveID", agent))}
	})
}

func (s *javaScheduler) ExecutorLost(executor *v1.ExecutorID, agent *v1.AgentID, status int) error {
	return s.notify("executorLost", javaExecutorID+javaAgentID+"I", func(e env) []C.jvalue {
		return []C.jvalue{
			object(e.newMessage(protos+"ExecutorID", executor)), object(e.newMessage(protos+"SlaveID", agent)), integer(status),
		}
	})
}

func (s *javaScheduler) Error(message string) error {
	return s.notify("error", javaString, func(e env) []C.jvalue { return []C.jvalue{object(e.newString(message))} })
}

package metrics

import "mezzo/master/core"

// counters lists the metrics that are read directly from the counters of the master's core.
// The arguments are the name, the help text and the core's counter. Names that come from Mesos say
// "slave" for agent.
var counters = []Metric{
	counter("master/messages_register_framework", "SUBSCRIBE calls without a framework ID", core.MessagesRegisterFramework),
	counter("master/messages_reregister_framework", "SUBSCRIBE calls with a framework ID", core.MessagesReregisterFramework),
	counter("master/messages_unregister_framework", "TEARDOWN calls", core.MessagesUnregisterFramework),
	counter("master/messages_register_slave", "registration requests from new agents", core.MessagesRegisterAgent),
	counter("master/messages_reregister_slave", "reregistration requests from agents", core.MessagesReregisterAgent),
	counter("master/messages_kill_task", "KILL calls", core.MessagesKillTask),
	counter("master/messages_launch_tasks", "LAUNCH operations with tasks", core.MessagesLaunchTasks),
	counter("master/messages_decline_offers", "DECLINE calls and LAUNCH operations without tasks", core.MessagesDeclineOffers),
	counter("master/messages_revive_offers", "REVIVE calls", core.MessagesReviveOffers),
	counter("master/messages_suppress_offers", "SUPPRESS calls", core.MessagesSuppressOffers),
	counter("master/messages_reconcile_tasks", "RECONCILE calls", core.MessagesReconcileTasks),
	counter("master/messages_reconcile_operations", "RECONCILE_OPERATIONS calls", core.MessagesReconcileOperations),
	counter("master/messages_resource_request", "REQUEST calls", core.MessagesResourceRequest),
	counter("master/requests_satisfied", "resource requests satisfied by offers", core.RequestsSatisfied),
	counter("master/requests_refused", "REQUEST calls that are invalid or can never be satisfied", core.RequestsRefused),
	counter("master/messages_framework_to_executor", "MESSAGE calls", core.MessagesFrameworkToExecutor),
	counter("master/messages_update_slave", "messages from agents about their revocable resources", core.MessagesUpdateAgent),
	counter("master/messages_status_update", "status updates from agents", core.MessagesStatusUpdate),
	counter("master/messages_status_update_acknowledgement", "ACKNOWLEDGE calls", core.MessagesStatusUpdateAcknowledgement),
	counter("master/messages_operation_status_update_acknowledgement",
		"ACKNOWLEDGE_OPERATION_STATUS calls", core.MessagesOperationStatusUpdateAcknowledgement),
	counter("master/valid_status_updates", "status updates forwarded to frameworks", core.ValidStatusUpdates),
	counter("master/invalid_status_updates", "status updates for unknown tasks or frameworks", core.InvalidStatusUpdates),
	counter("master/valid_status_update_acknowledgements", "acknowledgements forwarded to agents", core.ValidStatusUpdateAcknowledgements),
	counter("master/invalid_status_update_acknowledgements",
		"acknowledgements that match no status update", core.InvalidStatusUpdateAcknowledgements),
	counter("master/valid_operation_status_update_acknowledgements",
		"acknowledgements of operation statuses forwarded to agents", core.ValidOperationStatusUpdateAcknowledgements),
	counter("master/invalid_operation_status_update_acknowledgements",
		"acknowledgements that match no operation status", core.InvalidOperationStatusUpdateAcknowledgements),
	counter("master/invalid_framework_to_executor_messages", "messages to unknown executors", core.InvalidFrameworkToExecutorMessages),
	counter("master/valid_framework_to_executor_messages", "messages forwarded to executors", core.ValidFrameworkToExecutorMessages),
	counter("master/messages_executor_to_framework", "messages from executors", core.MessagesExecutorToFramework),
	counter("master/valid_executor_to_framework_messages",
		"messages from executors forwarded to frameworks", core.ValidExecutorToFrameworkMessages),
	counter("master/invalid_executor_to_framework_messages",
		"messages from executors to unknown frameworks", core.InvalidExecutorToFrameworkMessages),
	counter("master/messages_exited_executor", "executors that ended", core.MessagesExitedExecutor),
	counter("master/inverse_offers_sent", "inverse offers sent", core.InverseOffersSent),
	counter("master/inverse_offers_accepted", "inverse offers accepted", core.InverseOffersAccepted),
	counter("master/inverse_offers_declined", "inverse offers declined", core.InverseOffersDeclined),
	counter("master/inverse_offers_rescinded", "inverse offers rescinded", core.InverseOffersRescinded),
	counter("master/tasks_preempted", "tasks that the master has preempted", core.TasksPreempted),
	counter("master/dropped_messages", "calls that were dropped because they were invalid or too late", core.DroppedMessages),
	counter("master/slave_registrations", "agents that registered for the first time", core.AgentRegistrations),
	counter("master/slave_reregistrations", "agents that reregistered", core.AgentReregistrations),
	counter("master/slave_removals", "agents removed", core.AgentRemovals),
	counter("master/slave_removals/reason_registered", "agents replaced by a new agent at the same address", core.AgentRemovalsRegistered),
	counter("master/recovery_slave_removals", "agents that did not reregister after a failover", core.RecoveryAgentRemovals),
	counter("master/slave_removals/reason_unhealthy", "agents that did not answer pings", core.AgentRemovalsUnhealthy),
	counter("master/slave_removals/reason_operator",
		"agents marked gone, or on machines whose maintenance started", core.AgentRemovalsByOperator),
	counter("master/slave_unreachable_scheduled", "same as master/slave_unreachable_completed", core.AgentsUnreachable),
	counter("master/slave_unreachable_completed", "agents marked unreachable", core.AgentsUnreachable),
	counter("master/tasks_finished", "tasks that finished", core.TasksFinished),
	counter("master/tasks_failed", "tasks that failed", core.TasksFailed),
	counter("master/tasks_killed", "tasks that were killed", core.TasksKilled),
	counter("master/tasks_error", "tasks that were invalid", core.TasksError),
	counter("master/tasks_lost", "tasks that were lost", core.TasksLost),
	counter("master/tasks_dropped", "tasks that never started", core.TasksDropped),
	counter("master/tasks_gone", "tasks that ended because their agent lost them", core.TasksGone),
	counter("master/tasks_gone_by_operator", "tasks whose agent an operator marked gone or took down", core.TasksGoneByOperator),
}

// alwaysZero returns the Mesos metrics that do not apply to mezzo. They are reported as 0 because
// existing exporters expect them.
func alwaysZero() []Metric {
	var list []Metric
	for _, group := range []struct {
		why   string
		names []string
	}{
		{"callers authenticate with each request, not with a message", []string{"master/messages_authenticate"}},
		{"the v1 API has no such message", []string{"master/messages_deactivate_framework", "master/messages_unregister_slave"}},
		{"mezzo does not schedule or cancel removals", []string{
			"master/slave_unreachable_canceled", "master/slave_shutdowns_scheduled", "master/slave_shutdowns_canceled",
			"master/slave_shutdowns_completed", "master/slave_removals/reason_unregistered",
		}},
		{"the master has a single queue: see master/event_queue_messages", []string{
			"master/event_queue_dispatches", "master/event_queue_http_requests",
			"allocator/mesos/event_queue_dispatches", "allocator/event_queue_dispatches",
		}},
	} {
		for _, name := range group.names {
			list = append(list, Metric{
				Name: name, Kind: "gauge", Help: "always 0: " + group.why, value: func(*tally) float64 { return 0 }, onlyForMesos: true,
			})
		}
	}
	return list
}

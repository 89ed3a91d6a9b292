package main

// removedSettings lists the daemons' flags that an earlier release had, each with what mezzo does now. A daemon ignores
// such a setting with a warning, so that it still starts after an upgrade.
//
// To remove a flag, delete its registration and add a row here.
var removedSettings = map[string]string{
	"disk_holdback":                "Agents hold back no disk space.",
	"log_offers":                   "Masters don't log single offers. Their metrics count each framework's offers.",
	"max_disk_set_aside":           "An agent preallocates at most 512 MB for tasks with a disk size.",
	"max_usage_samples_per_second": "All agents together send at most 10,000 usage samples per second.",
	"min_offer_share":              "When a master splits an agent among frameworks, each part has at least 1 CPU and 1 GB.",
	"network_cni_timeout":          "One run of a CNI plugin may take one minute.",
	"qos_controller":               "The kernel gives borrowers only idle CPU time, so agents don't throttle them.",
	"slack_margin":                 "An agent chooses its margin itself.",
	"usage_interval":               "Agents measure usage once per second.",
}

package volumes

// RevertedCause says what has happened to the disk of an agent that reports it as reverted, as a clause.
func RevertedCause(host string) string {
	return "the disk of " + host + " is older than it was, as after a restore from a snapshot"
}

// RevertedStepFor is RevertedNextStep for one volume.
func RevertedStepFor(volume string) string {
	return "check the data; `mezzo volumes snapshots " + volume + "` may list a newer copy to restore"
}

// RevertedNextStep says what to do about the volumes on such a disk.
const RevertedNextStep = "check the data; `mezzo volumes snapshots VOLUME` may list a newer copy for `mezzo volumes restore`"

package doctor

// space reports the reasons why a task might not get the disk space that it has reserved.
func (j *judge) space(name string, s Space, unsecured bool) {
	if s.Unenforced {
		j.add(Warning, "disk.unenforced", name, "", "the agent has --enforce_container_disk_quota=false")
		return
	}
	switch {
	case s.Quotas:
		j.saw("disk", "project quotas, which also stop hostile tasks")
	case unsecured: // it has no teams to protect from each other
		j.saw("disk", "no project quotas, so limits stop only accidents")
	default:
		j.add(Warning, "disk.quotas", name, "", "the file system of the agent's work_dir has no project quotas, so it can't enforce sizes")
	}
	if s.Weak != "" {
		j.add(Warning, "disk.unreliable", name, "", "the work_dir is on %s, where preallocated space promises nothing", s.Weak)
	}
	if s.Overcommitted {
		j.add(Warning, "disk.overcommitted", name, "", "the disk has too little space for the reservations of the agent's tasks")
	}
	if s.LayersAt != "" {
		j.add(Warning, "disk.split", name, "", "%s is not on the disk of the work_dir", s.LayersAt)
	}
}

// Package workdir computes the paths of everything in an agent's work_dir. That needs no I/O;
// packages sandbox and volume create and remove the directories. A Place tells a work_dir from a copy of it.
//
//	slaves/<agent>/frameworks/<framework>/executors/<executor>/runs/<container>    sandbox of an executor or command task
//	                                                          └─ runs/latest       symlink to the newest run
//	slaves/…/runs/<container>/tasks/<task>                                         sandbox of a task in a group
//	nested/<container>, standalone/<container>                                     sandboxes of containers launched through the API
//	volumes/roles/<role>/<id>                                                      persistent volumes
//	volumes/reservations                                                           backup of the list of reservations and volumes
//	volumes/named/@<role>/@<principal>/<name>/data                                 named volumes
//	volumes/named/disk.json                                                        the ID of the disk that has them
//	volumes/named/machine.json                                                     the machine that has that disk
//	repositories/volumes/<team>/<name>                                             snapshots of other agents' volumes
//
// The first line is Mesos's layout, which tools rely on. A command task is its own
// executor, with the task's ID.
package workdir

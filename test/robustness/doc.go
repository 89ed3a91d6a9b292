// Package robustness tests docs/guarantees.md from the outside, as etcd's robustness tests do for etcd.
//
// Each seed starts a secured cluster of three machines, which are each a master and an agent. Random users edit Compose files and run
// the real commands, while the test kills daemons, cuts links and turns machines off. Their tasks run the program in probe/, which
// records what it reads and writes. When the faults have ended, each user finishes their work by following mezzo's messages. The
// package checker then compares the history with the guarantees. Meanwhile, the user "capacity" has a second cluster, which is full of
// preemptible jobs, and updates, scales, drains and turns off machines there.
//
//	make robustness DURATION=1h    # new seeds for an hour
//	make robustness SEED=17        # one seed again; ONLY=data2 leaves out the other users
//
// A failure prints its seed, and the user's commands as a script. The seed repeats the choices of the users and the order of the
// faults, but not the timing. The directory with the hosts' logs is kept, and contains the whole history.
//
// To add a guarantee, write its sentence on the page, let a user in this package record what the sentence is about, and add a check to
// the package checker. Break the product once, to see the check fail.
package robustness

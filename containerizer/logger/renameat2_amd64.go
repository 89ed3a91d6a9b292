package logger

// sysRenameat2 is the number of renameat2(2) on amd64. It is not taken from x/sys/unix, because this
// package must have few imports to be initialized before the rest of the program.
const sysRenameat2 = 316

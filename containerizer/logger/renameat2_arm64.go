package logger

// sysRenameat2 is the number of renameat2(2) on arm64. This package avoids importing x/sys/unix (see
// the package comment).
const sysRenameat2 = 276

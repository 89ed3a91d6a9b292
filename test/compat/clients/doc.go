// Package clients tests the built binary against unmodified third-party software: the Mesos client
// libraries for Go, JavaScript, Python and Java, MPICH, and Telegraf's mesos input. The programs in
// testdata are small frameworks written with those libraries. One framework uses only HTTP and JSON.
//
// The software comes from Debian packages or is downloaded from package registries. If a
// prerequisite is missing, the test is skipped, or fails if MEZZO_TEST_REQUIRED is set.
// test/skips.txt lists the skips that are allowed even then.
package clients

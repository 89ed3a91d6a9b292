// Package frameworks runs Marathon, Hadoop, Storm, Chronos, DPark and Toil on a closed cluster, with the commands of their pages in
// docs/frameworks, and checks their results.
//
// No registry has these programs ready to run. So each test takes an installation from a variable, such as
// MEZZO_TEST_HADOOP, and is skipped without it. docs/design/testing.md lists the variables.
//
// The tests of Nextflow and Snakemake work in the same way, but on hosts in network namespaces, and as a member of a team.
package frameworks

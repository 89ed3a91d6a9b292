// Package results tests that `mezzo cp` collects the results of arrays from several machines, through restarts and losses of power.
package results

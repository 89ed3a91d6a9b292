// Package task has the commands that list, enter and end tasks: `mezzo ps`, `top`, `exec`, `attach`, `cp`, `port-forward` and `kill`.
package task

// Package wiring decides what an agent's kernel must hold for the cluster network: which task may reach
// which, where service addresses and published ports lead, and which address the next task gets. The
// package is pure; package datapath writes its results to the kernel.
//
// The rules of the agent's nftables table never change. They look up packets in sets and maps, and
// a Plan holds the elements of these. It notes which elements differ from the kernel's, so a change
// costs the same however many tasks and services there are.
//
// Two tasks may connect if they have the same tenant and share a network. Tasks with the same tenant
// and networks form a class, which has a number on this agent:
//
//	task   networks     class   admits (only for tasks on this agent)
//	proxy  front        1       1, 2
//	app    front, back  2       1, 2, 3
//	db     back         3       2, 3
//
// A further task on another agent thus adds one element, which maps its address to its class.
//
//mezzo:pure package
package wiring

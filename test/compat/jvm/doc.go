// Package jvm tests libmesos.so with unmodified Mesos jars and Spark 3.
package jvm

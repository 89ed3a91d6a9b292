//go:build libmesos

// The native methods of the futures that org.apache.mesos.state.AbstractState returns. They are
// the same for all four operations except for their names, so macros generate them. Each one calls
// into futures.go. In JNI names, _00024 stands for "$", _1 for "_" and _2 for ";".
#include "_cgo_export.h"

// NEW defines the methods of one class of futures, for jars since 0.22.1.
#define NEW(what) \
	JNIEXPORT jboolean JNICALL Java_org_apache_mesos_state_AbstractState_00024##what##Future_cancel(JNIEnv *env, jobject self, jboolean interrupt) { return futureCancel(env, futureOf(env, self)); } \
	JNIEXPORT jboolean JNICALL Java_org_apache_mesos_state_AbstractState_00024##what##Future_isCancelled(JNIEnv *env, jobject self) { return futureIsCancelled(env, futureOf(env, self)); } \
	JNIEXPORT jboolean JNICALL Java_org_apache_mesos_state_AbstractState_00024##what##Future_isDone(JNIEnv *env, jobject self) { return futureIsDone(env, futureOf(env, self)); } \
	JNIEXPORT jobject JNICALL Java_org_apache_mesos_state_AbstractState_00024##what##Future_get__(JNIEnv *env, jobject self) { return futureGet(env, futureOf(env, self)); } \
	JNIEXPORT jobject JNICALL Java_org_apache_mesos_state_AbstractState_00024##what##Future_get__JLjava_util_concurrent_TimeUnit_2(JNIEnv *env, jobject self, jlong timeout, jobject unit) { return futureGetFor(env, futureOf(env, self), timeout, unit); } \
	JNIEXPORT void JNICALL Java_org_apache_mesos_state_AbstractState_00024##what##Future_finalize(JNIEnv *env, jobject self) { futureFinalize(env, futureOf(env, self)); }

NEW(Fetch)
NEW(Store)
NEW(Expunge)
NEW(Names)

// OLD defines the methods of AbstractState for one operation, for older jars.
#define OLD(what) \
	JNIEXPORT jboolean JNICALL Java_org_apache_mesos_state_AbstractState__1_1##what##_1cancel(JNIEnv *env, jobject self, jlong future) { return futureCancel(env, future); } \
	JNIEXPORT jboolean JNICALL Java_org_apache_mesos_state_AbstractState__1_1##what##_1is_1cancelled(JNIEnv *env, jobject self, jlong future) { return futureIsCancelled(env, future); } \
	JNIEXPORT jboolean JNICALL Java_org_apache_mesos_state_AbstractState__1_1##what##_1is_1done(JNIEnv *env, jobject self, jlong future) { return futureIsDone(env, future); } \
	JNIEXPORT jobject JNICALL Java_org_apache_mesos_state_AbstractState__1_1##what##_1get(JNIEnv *env, jobject self, jlong future) { return futureGet(env, future); } \
	JNIEXPORT jobject JNICALL Java_org_apache_mesos_state_AbstractState__1_1##what##_1get_1timeout(JNIEnv *env, jobject self, jlong future, jlong timeout, jobject unit) { return futureGetFor(env, future, timeout, unit); } \
	JNIEXPORT void JNICALL Java_org_apache_mesos_state_AbstractState__1_1##what##_1finalize(JNIEnv *env, jobject self, jlong future) { futureFinalize(env, future); }

OLD(fetch)
OLD(store)
OLD(expunge)
OLD(names)

//go:build libmesos

// Wrappers that let Go call JNI's function pointers. See jnicalls.h.
#include "jnicalls.h"

jint GetEnv(JavaVM *vm, JNIEnv **env) { return (*vm)->GetEnv(vm, (void **)env, JNI_VERSION_1_6); }
jint AttachCurrentThreadAsDaemon(JavaVM *vm, JNIEnv **env, char *name) {
	JavaVMAttachArgs args = {JNI_VERSION_1_6, name, NULL};
	return (*vm)->AttachCurrentThreadAsDaemon(vm, (void **)env, &args);
}
void DetachCurrentThread(JavaVM *vm) { (*vm)->DetachCurrentThread(vm); }

jclass FindClass(JNIEnv *env, char *name) { return (*env)->FindClass(env, name); }
jclass GetObjectClass(JNIEnv *env, jobject obj) { return (*env)->GetObjectClass(env, obj); }
jmethodID GetMethodID(JNIEnv *env, jclass c, char *name, char *sig) { return (*env)->GetMethodID(env, c, name, sig); }
jmethodID GetStaticMethodID(JNIEnv *env, jclass c, char *name, char *sig) { return (*env)->GetStaticMethodID(env, c, name, sig); }
jfieldID GetFieldID(JNIEnv *env, jclass c, char *name, char *sig) { return (*env)->GetFieldID(env, c, name, sig); }
jfieldID GetStaticFieldID(JNIEnv *env, jclass c, char *name, char *sig) { return (*env)->GetStaticFieldID(env, c, name, sig); }

jobject NewObjectA(JNIEnv *env, jclass c, jmethodID m, jvalue *args) { return (*env)->NewObjectA(env, c, m, args); }
jobject CallObjectMethodA(JNIEnv *env, jobject obj, jmethodID m, jvalue *args) { return (*env)->CallObjectMethodA(env, obj, m, args); }
jobject CallStaticObjectMethodA(JNIEnv *env, jclass c, jmethodID m, jvalue *args) { return (*env)->CallStaticObjectMethodA(env, c, m, args); }
jboolean CallBooleanMethodA(JNIEnv *env, jobject obj, jmethodID m, jvalue *args) { return (*env)->CallBooleanMethodA(env, obj, m, args); }
jlong CallLongMethodA(JNIEnv *env, jobject obj, jmethodID m, jvalue *args) { return (*env)->CallLongMethodA(env, obj, m, args); }
void CallVoidMethodA(JNIEnv *env, jobject obj, jmethodID m, jvalue *args) { (*env)->CallVoidMethodA(env, obj, m, args); }

jobject GetObjectField(JNIEnv *env, jobject obj, jfieldID f) { return (*env)->GetObjectField(env, obj, f); }
jboolean GetBooleanField(JNIEnv *env, jobject obj, jfieldID f) { return (*env)->GetBooleanField(env, obj, f); }
jlong GetLongField(JNIEnv *env, jobject obj, jfieldID f) { return (*env)->GetLongField(env, obj, f); }
void SetLongField(JNIEnv *env, jobject obj, jfieldID f, jlong v) { (*env)->SetLongField(env, obj, f, v); }
void SetStaticBooleanField(JNIEnv *env, jclass c, jfieldID f, jboolean v) { (*env)->SetStaticBooleanField(env, c, f, v); }

jstring NewStringUTF(JNIEnv *env, char *text) { return (*env)->NewStringUTF(env, text); }
jsize GetArrayLength(JNIEnv *env, jbyteArray a) { return (*env)->GetArrayLength(env, a); }
jbyteArray NewByteArray(JNIEnv *env, jsize n) { return (*env)->NewByteArray(env, n); }
void GetByteArrayRegion(JNIEnv *env, jbyteArray a, jsize from, jsize n, void *to) { (*env)->GetByteArrayRegion(env, a, from, n, to); }
void SetByteArrayRegion(JNIEnv *env, jbyteArray a, jsize from, jsize n, void *data) { (*env)->SetByteArrayRegion(env, a, from, n, data); }

jobject NewLocalRef(JNIEnv *env, jobject obj) { return (*env)->NewLocalRef(env, obj); }
jobject NewGlobalRef(JNIEnv *env, jobject obj) { return (*env)->NewGlobalRef(env, obj); }
jobject NewWeakGlobalRef(JNIEnv *env, jobject obj) { return (*env)->NewWeakGlobalRef(env, obj); }
void DeleteLocalRef(JNIEnv *env, jobject obj) { (*env)->DeleteLocalRef(env, obj); }
void DeleteWeakGlobalRef(JNIEnv *env, jobject obj) { (*env)->DeleteWeakGlobalRef(env, obj); }
jint PushLocalFrame(JNIEnv *env, jint capacity) { return (*env)->PushLocalFrame(env, capacity); }
void PopLocalFrame(JNIEnv *env) { (*env)->PopLocalFrame(env, NULL); }

jboolean ExceptionCheck(JNIEnv *env) { return (*env)->ExceptionCheck(env); }
void ExceptionDescribe(JNIEnv *env) { (*env)->ExceptionDescribe(env); }
void ExceptionClear(JNIEnv *env) { (*env)->ExceptionClear(env); }
void Throw(JNIEnv *env, jobject exception) { (*env)->Throw(env, exception); }
void ThrowNew(JNIEnv *env, jclass c, char *message) { (*env)->ThrowNew(env, c, message); }

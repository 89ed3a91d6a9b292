// JNI's functions are function pointers in a struct, which cgo can't call. This header declares
// a thin wrapper, with the same name, for each one that the library uses.
#include <jni.h>

// Hide the wrappers, because other libraries in the process may define the same names.
#pragma GCC visibility push(hidden)

jint GetEnv(JavaVM *vm, JNIEnv **env);
jint AttachCurrentThreadAsDaemon(JavaVM *vm, JNIEnv **env, char *name);
void DetachCurrentThread(JavaVM *vm);

jclass FindClass(JNIEnv *env, char *name);
jclass GetObjectClass(JNIEnv *env, jobject obj);
jmethodID GetMethodID(JNIEnv *env, jclass c, char *name, char *sig);
jmethodID GetStaticMethodID(JNIEnv *env, jclass c, char *name, char *sig);
jfieldID GetFieldID(JNIEnv *env, jclass c, char *name, char *sig);
jfieldID GetStaticFieldID(JNIEnv *env, jclass c, char *name, char *sig);

jobject NewObjectA(JNIEnv *env, jclass c, jmethodID m, jvalue *args);
jobject CallObjectMethodA(JNIEnv *env, jobject obj, jmethodID m, jvalue *args);
jobject CallStaticObjectMethodA(JNIEnv *env, jclass c, jmethodID m, jvalue *args);
jboolean CallBooleanMethodA(JNIEnv *env, jobject obj, jmethodID m, jvalue *args);
jlong CallLongMethodA(JNIEnv *env, jobject obj, jmethodID m, jvalue *args);
void CallVoidMethodA(JNIEnv *env, jobject obj, jmethodID m, jvalue *args);

jobject GetObjectField(JNIEnv *env, jobject obj, jfieldID f);
jboolean GetBooleanField(JNIEnv *env, jobject obj, jfieldID f);
jlong GetLongField(JNIEnv *env, jobject obj, jfieldID f);
void SetLongField(JNIEnv *env, jobject obj, jfieldID f, jlong v);
void SetStaticBooleanField(JNIEnv *env, jclass c, jfieldID f, jboolean v);

jstring NewStringUTF(JNIEnv *env, char *text);
jsize GetArrayLength(JNIEnv *env, jbyteArray a);
jbyteArray NewByteArray(JNIEnv *env, jsize n);
void GetByteArrayRegion(JNIEnv *env, jbyteArray a, jsize from, jsize n, void *to);
void SetByteArrayRegion(JNIEnv *env, jbyteArray a, jsize from, jsize n, void *data);

jobject NewLocalRef(JNIEnv *env, jobject obj);
jobject NewGlobalRef(JNIEnv *env, jobject obj);
jobject NewWeakGlobalRef(JNIEnv *env, jobject obj);
void DeleteLocalRef(JNIEnv *env, jobject obj);
void DeleteWeakGlobalRef(JNIEnv *env, jobject obj);
jint PushLocalFrame(JNIEnv *env, jint capacity);
void PopLocalFrame(JNIEnv *env);

jboolean ExceptionCheck(JNIEnv *env);
void ExceptionDescribe(JNIEnv *env);
void ExceptionClear(JNIEnv *env);
void Throw(JNIEnv *env, jobject exception);
void ThrowNew(JNIEnv *env, jclass c, char *message);

#pragma GCC visibility pop

/** Defines the size limits for received gRPC messages. They apply both before and after decompression. */

/**
 * The default size limit for messages that a client or server receives. It is the same as in the official gRPC
 * libraries.
 */
export const defaultMaxReceiveBytes = 4 * 1024 * 1024;

/**
 * The largest message size that protobuf allows, which is also the limit of etcd's client. Use it only for clients of
 * the store or the API server, where one message can hold a whole key range or list.
 */
export const largestMessageBytes = 2 ** 31 - 1;

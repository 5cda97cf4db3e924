/** Limits on the size of a gRPC message that is received. They apply both before and after decompression. */

/** The limit of every client and server that names no other, as in gRPC's own libraries. */
export const defaultMaxReceiveBytes = 4 * 1024 * 1024;

/**
 * The largest message that protobuf allows, and the limit of etcd's own client. It suits only a client of the store or
 * of the API server, where one message can hold a whole range or list.
 */
export const largestMessageBytes = 2 ** 31 - 1;

/** The etcd version whose protocol this member speaks. Clients parse it to enable features. */
export const serverVersion = '3.7.1';
export const clusterVersion = '3.7.0';
/** Major and minor version, as in the cluster version metric and in downgrade responses. */
export const clusterLevel = '3.7';
export const storageVersion = '3.7.0';

/** The default metrics ports of these components, which are the same as in Kubernetes. */
export const metricsPorts = { scheduler: 10259, controllers: 10257, proxy: 10249, dns: 9153 } as const;

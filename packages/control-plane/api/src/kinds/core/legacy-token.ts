/**
 * The labels and the ConfigMap that track legacy ServiceAccount tokens, which are stored in Secrets. The API server
 * records each token's last use, and a controller deletes tokens that are no longer used.
 */

/** The ConfigMap whose key `since` has the date on which tracking of legacy tokens began. */
export const legacyTokenTracking = {
  namespace: 'kube-system',
  name: 'kube-apiserver-legacy-service-account-token-tracking',
} as const;

/** The tracking labels on a legacy token's Secret. Each value is a date in the format of `formatDate`. */
export const legacyTokenLabels = {
  lastUsed: 'kubernetes.io/legacy-token-last-used',
  invalidSince: 'kubernetes.io/legacy-token-invalid-since',
} as const;

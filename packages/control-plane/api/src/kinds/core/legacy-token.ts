/**
 * The marks on tokens in Secrets. API servers note each token's last use, and a controller deletes tokens that nobody
 * uses.
 */

/** The ConfigMap whose key `since` has the date on which tracking of legacy tokens began. */
export const legacyTokenTracking = {
  namespace: 'kube-system',
  name: 'kube-apiserver-legacy-service-account-token-tracking',
} as const;

/** Labels of a token's Secret. Each value is a day, as `formatDate` writes it. */
export const legacyTokenLabels = {
  lastUsed: 'kubernetes.io/legacy-token-last-used',
  invalidSince: 'kubernetes.io/legacy-token-invalid-since',
} as const;

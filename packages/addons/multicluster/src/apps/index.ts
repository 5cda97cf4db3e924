/**
 * This module deploys applications to multiple clusters. It exports the kinds of `apps.clusternet.io`, the shadow API,
 * the hub's controller and the agent's deployer.
 */
export { removeDeployedWork, runDeployer } from './deployer/deployer.ts';
export { setUpAppsHub } from './hub/controller.ts';
export { appsDefinitions } from './kinds/definitions.ts';
export { toFeed } from './kinds/feed.ts';
export {
  type Subscription,
  type SubscriptionSpec,
  bases,
  descriptions,
  globalizations,
  helmCharts,
  helmReleases,
  localizations,
  manifests,
  reservedNamespace,
  subscriptions,
} from './kinds/objects.ts';
export { appsChildRules, appsHubRules, appsPolicies, shadowRules } from './kinds/rights.ts';
export { applyToClusters, deleteFromClusters } from './templates/apply.ts';
export { buildManifest } from './templates/manifest.ts';
export { createShadowApi } from './templates/shadow-api.ts';

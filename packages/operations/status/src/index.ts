/** The health checks behind `flotilla status`, `/flotilla/status` and `/metrics/findings`. */
export { type CheckContext, type Checks, mergeReports, runChecks, sortFindings } from './checks.ts';
export { checkLocalCluster, commonChecks, storeFindings } from './cluster-checks.ts';
export { diskFindings, measureDisks } from './disks.ts';
export { fetchStatus } from './get-document.ts';
export { serviceFindings } from './network-findings.ts';
export { hasOwnKubelet } from './survey-nodes.ts';

/**
 * Defines the API server component for a cluster that was set up with `flotilla init`. It serves `/flotilla/status` by
 * running that cluster's health checks.
 */
import { createApiServer } from '@flotilla/cluster/apiserver';
import { requireRecord } from '../context.ts';

export const machineApiServer = createApiServer(async (context, state) => {
  const { askMembers, checkMachines } = await import('./cluster-checks.ts');
  const members = askMembers(requireRecord(state), { ...context, state });
  return checkMachines({ ...context, triesKubeletPorts: true }, () => members);
});

/** Attacks on the promise to a cluster's administrator in `docs/security.md`. Each module has its own tenants, and leaves the machines as it found them. */
import t from 'tap';
import { hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { missingTools } from '../support/tools.ts';
import { startTenantCluster } from './tenants/cluster.ts';
import { testContainerStart } from './tenants/container-start.ts';
import { testKeptLayers } from './tenants/kept-layers.ts';
import { testLinks } from './tenants/links.ts';
import { testQuota } from './tenants/quota.ts';
import { testProbeAnswers } from './tenants/probe-answers.ts';
import { testRights } from './tenants/rights.ts';
import { testTargets } from './tenants/targets.ts';
import { testServices } from './tenants/services.ts';

const skip = hostsMissing() || missingTools('containerd', 'runc', 'cc', 'python3');

void t.test('tenants on a server with the sandbox and a worker with containerd', { skip }, async (t) => {
  const cluster = await startTenantCluster(await openHosts(t));
  await testRights(t, cluster);
  await testQuota(t, cluster);
  await testContainerStart(t, cluster);
  await testTargets(t, cluster);
  await testLinks(t, cluster);
  await testServices(t, cluster);
  await testKeptLayers(t, cluster);
  await testProbeAnswers(t, cluster);
});

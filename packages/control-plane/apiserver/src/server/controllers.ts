/**
 * Creates the objects that must exist before the API server is ready, and starts the server's background controllers.
 */
import { setMaxListeners } from 'node:events';
import { retry, unlessAborted } from '@flotilla/base';
import { keepDefaultLevels } from '../bootstrap/default-levels.ts';
import { plainSettings } from '../admission/plugins/pod-security/settings.ts';
import { followStaticManifests } from '../admission/static/manifests.ts';
import { keepAuthenticationSettings } from '../aggregation/authentication-settings.ts';
import { keepOwnApiServices } from '../aggregation/own-api-services.ts';
import { advertiseServer } from '../bootstrap/kubernetes-service.ts';
import { keepBootstrapRoles } from '../bootstrap/reconcile-roles.ts';
import { createSystemObjects, keepSystemNamespaces } from '../bootstrap/system-objects.ts';
import { warmUpCaches } from '../cache/warm-up.ts';
import { followFlowConfiguration } from '../flow-control/configuration.ts';
import { type WriteContext, systemContext } from '../registry/request.ts';
import { toFailure } from '../request/failure.ts';
import { runCompactor } from '../store/compactor.ts';
import type { Core } from './core.ts';
import type { ApiServerOptions } from './options.ts';
import { readinessChecks } from './readiness.ts';

/**
 * Creates the system objects, and resolves once all CRDs and APIServices are served. Retries while the store is
 * unavailable.
 */
export async function bootstrapSystemObjects(core: Core, abort: AbortSignal | undefined): Promise<void> {
  const { tasks, clock, logger } = core;
  const signal = AbortSignal.any([tasks.signal, ...(abort ? [abort] : [])]);
  // Disable the listener limit warning, because many concurrent writes listen to this signal.
  setMaxListeners(0, signal);
  // These writes bypass admission, because webhooks cannot be reached before an API server is ready.
  const context = { ...systemContext(signal), isConsequence: true };
  // `unlessAborted` is needed because a cache that is waiting for the store ignores the caller's signal.
  await retry(() => unlessAborted(ensureSystemObjects(core, context), signal), {
    clock,
    signal,
    randomness: core.randomness,
    backoff: { initialMs: 100, maxMs: 2_000 },
    retries: (error) => !toFailure(error).isBug,
    warning: { logger, message: 'waiting for the store' },
  });
  core.access.rolesAreReady();
  await Promise.race([Promise.all([core.customResources.complete, core.aggregation.complete]), tasks.stopped]);
}

async function ensureSystemObjects(core: Core, context: WriteContext): Promise<void> {
  const { registry, services, access, client, clock, randomness } = core;
  await createSystemObjects(registry, context);
  await Promise.all([
    services.prepare(registry, context),
    keepBootstrapRoles({ registry, objects: access.objects, client, clock, randomness }, context),
  ]);
}

/** Starts the API server's background controllers. They run until the core is closed. */
export function startControllers(core: Core, options: ApiServerOptions): void {
  const { kinds, registry, client, storeWatch, caches, reader, services, flow, tasks, clock, randomness, logger } =
    core;
  const { advertised, compactionIntervalMs: intervalMs = 300_000 } = options;
  const { likeSecrets } = core;
  const { legacyUses } = core.access;
  const [range] = core.serviceRanges;
  const context = systemContext(tasks.signal);
  // Writes of the system namespaces and the `kubernetes` Service bypass admission, because a webhook's own pod may
  // depend on them.
  const exempt = { ...context, isConsequence: true };
  const common = { registry, storeWatch, reader, context, clock, logger };

  tasks.run('watch cache warm-up', (signal) => warmUpCaches(core, options.cacheWarmUpDelayMs, signal));
  tasks.run('election monitor', (signal) => core.elections.run(signal));
  tasks.run('system namespaces', () => keepSystemNamespaces({ ...common, context: exempt }));
  if (!options.processes?.primary) {
    const isOn = options.admissionPlugins?.disabled.includes('PodSecurity') !== true;
    const podSecurity = (isOn && options.pluginSettings?.podSecurity) || plainSettings;
    tasks.run('default Pod Security levels', () => keepDefaultLevels({ ...common, context: exempt }, podSecurity));
  }
  tasks.run('service IP repair', () => services.keep(registry, context));
  tasks.run('flow control configuration', () => followFlowConfiguration({ ...common, control: flow, caches }));
  tasks.run('APIService auto-registration', () => keepOwnApiServices({ ...common, kinds, client, randomness }));
  tasks.run('cluster authentication trust', () => keepAuthenticationSettings({ ...common, settings: options }));
  if (likeSecrets)
    tasks.run('encryption of custom resources', (signal) =>
      likeSecrets.run({ client, address: advertised?.address, clock, logger }, signal),
    );
  // Only the primary reads the manifests, and it sends them to its workers.
  const following = { clock, logger, onChange: () => options.processes?.shareManifests?.() };
  for (const manifests of (!options.processes?.primary && options.pluginSettings?.staticManifests) || [])
    tasks.run(`static manifests of ${manifests.plugin}`, (signal) =>
      followStaticManifests(manifests, following, signal),
    );
  if (intervalMs > 0) tasks.run('compactor', (signal) => runCompactor({ client, clock, logger, intervalMs }, signal));
  if (legacyUses) tasks.run('legacy token tracking', () => legacyUses.run(common));
  if (advertised && range && !options.processes?.primary) {
    tasks.run('kubernetes Service', () =>
      advertiseServer({
        ...common,
        context: exempt,
        client,
        range,
        own: advertised,
        readiness: readinessChecks(core, options),
      }),
    );
  }
}

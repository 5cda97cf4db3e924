/** Implements `flotilla addons list`, `enable` and `disable`. Each function returns the text to print. */
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import {
  addonSettings,
  configMaps,
  customResourceDefinitions,
  isAddonEnabled,
  readRegistryHost,
  registryHosting,
} from '@flotilla/api';
import { type ApiClient, setAddons, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, assert, systemClock, textTable } from '@flotilla/base';
import { type WaitContext, addons, findLastingProblem, stateDirectoryAt } from '@flotilla/cluster';
import { withClient } from '../cluster-choice/with-client.ts';

type Waiting = Omit<WaitContext, 'clock'>;

export function listAddons(kubeconfig: string): Promise<string> {
  return withClient(kubeconfig, async (api) => {
    const settings = await unlessNotFound(api.resource(configMaps).get(addonSettings));
    const rows = addons.map(async (addon) => {
      const isEnabled = isAddonEnabled(addon, settings);
      const host = isEnabled && addon.name === 'registry' ? await registryHost(api) : undefined;
      return [addon.name, isEnabled ? 'enabled' : 'disabled', addon.summary + (host ? `, at ${host}` : '')];
    });
    return textTable([['NAME', 'STATUS', 'DESCRIPTION'], ...(await Promise.all(rows))]);
  });
}

/**
 * Enables or disables add-ons. After enabling, waits until the add-ons are served, so that the user's next command can
 * use them.
 * @throws OperatingError `ADDON_DISABLED` if an add-on cannot run on this cluster or does not become available
 */
export function setAddonsState(
  kubeconfig: string,
  names: readonly string[],
  to: 'enabled' | 'disabled',
  waiting: Waiting,
): Promise<string> {
  const enabled = to === 'enabled' ? names : [];
  if (enabled.includes('registry')) checkRegistryRuns(kubeconfig);
  return withClient(kubeconfig, async (api) => {
    await setAddons(api, names, to);
    for (const { name, definition } of addons)
      if (definition && enabled.includes(name))
        await untilServed(waiting, definition, () => established(api, definition));
    const lines = names.map((name) => `add-on ${name} is ${to}`);
    if (enabled.includes('registry')) {
      const host = await untilServed(waiting, 'the registry', () => registryHost(api));
      lines.push(`push images as ${host}/NAME:TAG (plain HTTP, no login), and use that name in pods`);
    }
    return lines.join('\n');
  });
}

function checkRegistryRuns(kubeconfig: string): void {
  if (process.platform === 'linux' && !existsSync(stateDirectoryAt(dirname(resolve(kubeconfig))).machine)) return;
  throw new OperatingError(
    'ADDON_DISABLED',
    'the registry add-on is for `flotilla up` on Linux only. On a server, use `flotilla image build` or `flotilla image load`, which share an image with all machines',
  );
}

async function registryHost(api: ApiClient): Promise<string | undefined> {
  return readRegistryHost(await unlessNotFound(api.resource(configMaps).get(registryHosting)));
}

async function established(api: ApiClient, name: string): Promise<object | undefined> {
  const definition = await unlessNotFound(api.resource(customResourceDefinitions).get({ name }));
  return definition?.status?.conditions?.find((one) => one.type === 'Established' && one.status === 'True');
}

async function untilServed<T>(waiting: Waiting, what: string, find: () => Promise<T | undefined>): Promise<T> {
  let found: T | undefined;
  const problem = await findLastingProblem({ ...waiting, clock: systemClock }, async ({ measure }) =>
    (found = await measure(find())) === undefined ? `${what} is not served` : undefined,
  );
  if (problem !== undefined)
    throw new OperatingError('ADDON_DISABLED', `the add-on is enabled, but ${problem}: see \`flotilla status\``);
  assert(found !== undefined, 'the wait ends only with a value');
  return found;
}

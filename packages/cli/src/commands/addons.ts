/** `flotilla addons list`, `enable` and `disable`. Each returns what to print. */
import { addonSettings, configMaps, customResourceDefinitions, isAddonEnabled } from '@flotilla/api';
import { type ApiClient, setAddons, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, sleep, systemClock } from '@flotilla/base';
import { addons } from '@flotilla/cluster';
import { textTable } from '../terminal/text-table.ts';
import { withClient } from './with-client.ts';

const startTimeoutMs = 120_000;

export async function list(kubeconfig: string): Promise<string> {
  const settings = await withClient(kubeconfig, (api) => unlessNotFound(api.resource(configMaps).get(addonSettings)));
  const rows = addons.map((one) => [one.name, isAddonEnabled(one, settings) ? 'enabled' : 'disabled', one.summary]);
  return textTable([['NAME', 'STATUS', 'DESCRIPTION'], ...rows]);
}

export async function set(kubeconfig: string, names: readonly string[], to: 'enabled' | 'disabled'): Promise<string> {
  await withClient(kubeconfig, async (api) => {
    await setAddons(api, names, to);
    for (const { name, definition } of addons)
      if (to === 'enabled' && definition !== undefined && names.includes(name)) await untilServed(api, definition);
  });
  return names.map((name) => `add-on ${name} is ${to}`).join('\n');
}

/** So that the next command can create objects of the add-on's kind. @throws OperatingError `ADDON_DISABLED` */
async function untilServed(api: ApiClient, name: string): Promise<void> {
  const deadlineMs = systemClock.monotonicMs() + startTimeoutMs;
  while (systemClock.monotonicMs() < deadlineMs) {
    const definition = await unlessNotFound(api.resource(customResourceDefinitions).get({ name }));
    if (definition?.status?.conditions?.some((one) => one.type === 'Established' && one.status === 'True')) return;
    await sleep(systemClock, 200);
  }
  throw new OperatingError('ADDON_DISABLED', `the add-on is enabled, but ${name} is not served: see \`flotilla logs\``);
}

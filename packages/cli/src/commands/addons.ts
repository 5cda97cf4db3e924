/** `flotilla addons list`, `enable` and `disable`. Each returns what to print. */
import { addonSettings, configMaps, isAddonEnabled } from '@flotilla/api';
import { setAddons, unlessNotFound } from '@flotilla/api-client';
import { addons } from '@flotilla/cluster';
import { textTable } from '../terminal/text-table.ts';
import { withClient } from './with-client.ts';

export async function list(kubeconfig: string): Promise<string> {
  const settings = await withClient(kubeconfig, (api) => unlessNotFound(api.resource(configMaps).get(addonSettings)));
  const rows = addons.map((one) => [one.name, isAddonEnabled(one, settings) ? 'enabled' : 'disabled', one.summary]);
  return textTable([['NAME', 'STATUS', 'DESCRIPTION'], ...rows]);
}

export async function set(kubeconfig: string, names: readonly string[], to: 'enabled' | 'disabled'): Promise<string> {
  await withClient(kubeconfig, (api) => setAddons(api, names, to));
  return names.map((name) => `add-on ${name} is ${to}`).join('\n');
}

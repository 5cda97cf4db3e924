/** `flotilla addons list`, `enable` and `disable`. Each returns what to print. */
import { addonSettings, configMaps, isAddonEnabled } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { addons } from '@flotilla/cluster';
import { textTable } from '../terminal/text-table.ts';
import { withClient } from './with-client.ts';

export async function list(kubeconfig: string): Promise<string> {
  const settings = await withClient(kubeconfig, (api) => unlessNotFound(api.resource(configMaps).get(addonSettings)));
  const rows = addons.map((one) => [one.name, isAddonEnabled(one, settings) ? 'enabled' : 'disabled', one.summary]);
  return textTable([['NAME', 'STATUS', 'DESCRIPTION'], ...rows]);
}

export async function set(kubeconfig: string, names: readonly string[], to: 'enabled' | 'disabled'): Promise<string> {
  await withClient(kubeconfig, async (api) => {
    const resource = api.resource(configMaps);
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: addonSettings } as const;
    // Applying no data creates the ConfigMap if need be, and leaves what other commands have set.
    await resource.patch(addonSettings, { type: 'application/apply-patch+yaml', body: object, force: true });
    const data = Object.fromEntries(names.map((name) => [name, to]));
    await resource.patch(addonSettings, { type: 'application/merge-patch+json', body: { data } });
  });
  return names.map((name) => `add-on ${name} is ${to}`).join('\n');
}

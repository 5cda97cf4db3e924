/**
 * A component that watches the cluster's add-on settings and reports changes to the component manager in the same
 * process.
 */
import { type ConfigMap, addonSettings, configMaps, isAddonEnabled } from '@flotilla/api';
import { type ApiClient, type Informer, createInformer, unlessNotFound } from '@flotilla/api-client';
import { type Clock, type Logger, createTaskGroup, timeoutSignal } from '@flotilla/base';
import { type Component, type Started, adminApi } from '../manager/component.ts';

export const addonWatch: Component<object> = {
  start(_, context) {
    const group = createTaskGroup();
    const informer = addonInformer(adminApi(context), { clock: context.clock, logger: context.logger() });
    const followAddons: Started['followAddons'] = (listener) => {
      const tell = (): void => listener((addon) => isAddonEnabled(addon, informer.list()[0]));
      informer.start(group);
      group.run('add-on settings', async (signal) => {
        await informer.waitForSync(signal);
        informer.onChange({ added: tell, updated: tell, deleted: tell });
        tell();
      });
    };
    return Promise.resolve({ stopped: group.stopped, close: () => group.close(), followAddons });
  },
};

/** Creates an informer that watches only the ConfigMap with the add-on settings. */
export function addonInformer(
  client: ApiClient,
  options: { readonly clock: Clock; readonly logger: Logger },
): Informer<ConfigMap> {
  const { namespace, name } = addonSettings;
  return createInformer(client, configMaps, { ...options, namespace, fieldSelector: `metadata.name=${name}` });
}

/**
 * Timeout for reading the add-on settings. It is short because the read also happens during a cluster shutdown, when
 * all API servers may already have stopped.
 */
const settingsTimeoutMs = 2_000;

/**
 * Returns true if an off-by-default add-on is disabled. A closing component calls this to find out whether it is being
 * closed because its add-on was disabled or because the cluster is stopping.
 */
export async function isAddonOff(admin: ApiClient, name: string): Promise<boolean> {
  const signal = timeoutSignal(settingsTimeoutMs);
  const settings = await unlessNotFound(admin.resource(configMaps).get(addonSettings, { signal }));
  return !isAddonEnabled({ name, isOffByDefault: true }, settings);
}

/** Follows the cluster's add-on settings for the component manager of its process. */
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

/** An informer of the one ConfigMap `addonSettings`. */
export function addonInformer(
  client: ApiClient,
  options: { readonly clock: Clock; readonly logger: Logger },
): Informer<ConfigMap> {
  const { namespace, name } = addonSettings;
  return createInformer(client, configMaps, { ...options, namespace, fieldSelector: `metadata.name=${name}` });
}

/** A cluster that shuts down may have no API server left to ask. */
const settingsTimeoutMs = 2_000;

/** Tells the closing component of an add-on that is off by default whether it was disabled, or the cluster stops. */
export async function isAddonOff(admin: ApiClient, name: string): Promise<boolean> {
  const signal = timeoutSignal(settingsTimeoutMs);
  const settings = await unlessNotFound(admin.resource(configMaps).get(addonSettings, { signal }));
  return !isAddonEnabled({ name, isOffByDefault: true }, settings);
}

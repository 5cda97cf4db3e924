/** Tests the creation of the allow list for the `externalIPs` of Services. */
import { configMaps, externalIpAllowList, namespaces, services } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { silentLogger } from '@flotilla/base';
import t from 'tap';
import { ensureExternalIpList } from '../dist/components/external-ip-list.js';

t.test(
  'ensureExternalIpList initializes the allow list with the externalIPs of existing Services, but creates an empty list if the list is later deleted',
  async (t) => {
    const api = createMemoryServer().client();
    await api
      .resource(namespaces)
      .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'kube-system' }, spec: {} });
    const addService = (namespace: string, name: string, externalIPs: readonly string[]) =>
      api.resource(services).create({
        apiVersion: 'v1',
        kind: 'Service',
        metadata: { namespace, name },
        spec: { externalIPs, ports: [{ port: 80 }] },
      });
    const ensuredList = async () => {
      await ensureExternalIpList(api, silentLogger);
      return (await api.resource(configMaps).get(externalIpAllowList)).data ?? {};
    };
    await addService('shop', 'web', ['192.0.2.7', '192.0.2.8']);
    await addService('shop', 'mail', ['192.0.2.7']);
    await addService('blog', 'web', []);
    t.same(await ensuredList(), { shop: '192.0.2.7, 192.0.2.8' });
    await addService('blog', 'later', ['192.0.2.9']);
    t.same(await ensuredList(), { shop: '192.0.2.7, 192.0.2.8' });
    await api.resource(configMaps).delete(externalIpAllowList);
    t.same(await ensuredList(), {});
  },
);

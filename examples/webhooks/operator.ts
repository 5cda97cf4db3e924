import { configMaps, controllerReference, conversion, defineController, mergeConditions } from 'flotilla/client';
import { oldSites, sites } from './site.js';

export const operator = defineController({
  name: 'sites',
  leaseNamespace: 'sites-system',
  kind: sites,
  owns: [configMaps],

  mutate: (site) => ({ ...site, spec: { title: site.spec.host, ...site.spec } }),
  validate: (site, { old }) => (old && old.spec.host !== site.spec.host ? 'spec.host is immutable' : undefined),
  convert: [
    conversion(oldSites, sites, {
      toHub: ({ spec: { domain, ...rest } }) => ({ spec: { ...rest, host: domain } }),
      fromHub: ({ spec: { host, ...rest } }) => ({ spec: { ...rest, domain: host } }),
    }),
  ],

  async reconcile(site, { client }) {
    const { namespace, name, deletionTimestamp } = site.metadata;
    if (deletionTimestamp) return;
    const metadata = { namespace, name, ownerReferences: [controllerReference(site)] };
    const data = { 'index.md': `# ${site.spec.title}` };
    await client.resource(configMaps).apply({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data }, { force: true });
    const conditions = mergeConditions(site, { type: 'Ready', status: 'True', reason: 'Published', message: '' });
    await client.resource(sites).updateStatus({ ...site, status: { conditions } });
  },
});

/**
 * These tests check `flotilla clusters apply` and `flotilla clusters delete`, which write templates through the shadow
 * API.
 */
import { type Transport, clientOver, createMemoryServer } from '@flotilla/api-client';
import type { JsonObject } from '@flotilla/base';
import { applyToClusters, deleteFromClusters } from '@flotilla/multicluster/apps';
import t from 'tap';
import { web } from '../../support/fleet.ts';
import { parentKinds } from '../../support/parent-kinds.ts';

/**
 * Returns a fake parent cluster that records each write as `VERB GROUP/VERSION/RESOURCE NAMESPACE/NAME` instead of
 * storing it.
 */
function recordingParent() {
  const { transport } = createMemoryServer({ customKinds: parentKinds }).client();
  const [writes, lines, settings] = [[] as string[], [] as string[], new Set<string>()];
  const record = (verb: string, ref: Parameters<Transport['get']>[0]) =>
    writes.push(`${verb} ${ref.group}/${ref.version}/${ref.resource} ${ref.namespace ?? ''}/${ref.name}`);
  const recording: Transport = {
    ...transport,
    async patch(ref, { type, force, body }, { fieldValidation }) {
      record('apply', ref);
      settings.add(`${type} force=${force} ${fieldValidation}`);
      return body;
    },
    async delete(ref, body, options) {
      record('delete', ref);
      return ref.group === 'shadow' ? { kind: 'Status' } : transport.delete(ref, body, options);
    },
  };
  const options = { namespace: 'default', report: (line: string) => void lines.push(line) };
  return {
    client: clientOver(recording, { fieldManager: 'test', fence: undefined }),
    options,
    writes,
    lines,
    settings,
  };
}

const object = (apiVersion: string, kind: string, metadata = {}) => ({
  apiVersion,
  kind,
  metadata: { name: 'web', ...metadata },
});
const apps = 'apps.clusternet.io/v1alpha1';
const skipValidation = { 'apps.clusternet.io/skip-validating': 'true' };

t.test(
  'clusters apply writes overrides first and Subscriptions last, and stores ordinary objects as templates for the child clusters',
  async (t) => {
    const { client, options, writes, lines, settings } = recordingParent();
    const foreign = object('example.com/v1', 'Deployment', { namespace: 'shop', annotations: skipValidation });
    const objects = [
      object(apps, 'Subscription'),
      object('apps/v1', 'Deployment', web),
      object('v1', 'Namespace', web),
      foreign,
      object(apps, 'Localization'),
      object(apps, 'Globalization'),
    ];
    await applyToClusters(client, objects, options);
    t.strictSame(
      writes.map((write) => write.replace(/[0-9a-f]{16}/, 'HASH')),
      [
        `apply ${apps}/localizations default/web`,
        `apply ${apps}/globalizations /web`,
        'apply shadow/v1alpha1/deployments shop/web',
        'apply shadow/v1alpha1/namespaces /web',
        `apply ${apps}/manifests clusternet-reserved/deployment-HASH.shop.web`,
        `apply ${apps}/subscriptions default/web`,
      ],
    );
    t.strictSame([...settings], ['application/apply-patch+yaml force=true Strict']);
    const titles = [
      'Localization default/web',
      'Globalization web',
      'template of Deployment shop/web',
      'template of Namespace web',
      'template of Deployment shop/web',
      'Subscription default/web',
    ];
    t.strictSame(
      lines.splice(0),
      titles.map((title) => `${title} applied`),
    );
    await deleteFromClusters(client, objects.slice(0, 2), options);
    t.strictSame(lines, ['Subscription default/web not found', 'template of Deployment shop/web deleted']);
  },
);

t.test('clusters apply writes nothing if the parent does not know one of the kinds', async (t) => {
  const { client, options, writes } = recordingParent();
  const apply = (unknownObject: JsonObject) =>
    applyToClusters(client, [object('v1', 'Service'), unknownObject], options);
  await t.rejects(apply(object('example.com/v1', 'Widget')), {
    code: 'MANIFEST_INVALID',
    message:
      'the parent does not know the kind Widget of example.com/v1: install its CustomResourceDefinition there, or annotate the object with apps.clusternet.io/skip-validating: "true"',
  });
  await t.rejects(apply(object(apps, 'FeedInventory', { annotations: skipValidation })), {
    code: 'MANIFEST_INVALID',
    message: /^the parent does not know the kind FeedInventory of apps.clusternet.io\/v1alpha1$/,
  });
  t.strictSame(writes, []);
});

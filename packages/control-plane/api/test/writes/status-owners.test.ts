/** Tests that the writer of a status does not become the field manager of what the status subresource discards. */
import t from 'tap';
import { type KubeObject, kinds } from '@flotilla/api';

t.test('a kind whose status write discards labels also keeps them out of managedFields', async (t) => {
  const withStatus = kinds.filter(({ resource }) => resource.subresources.some(({ name }) => name === 'status'));
  for (const { apiVersion, kind, resource, codec } of withStatus) {
    const { strategy } = resource;
    const labeled = (value: string): KubeObject =>
      codec.decode({ apiVersion, kind, metadata: { name: 'a', labels: { a: value } }, spec: {}, status: {} }).object;
    const { metadata } = strategy.prepareForStatusUpdate(labeled('new'), labeled('old'), '2027-01-01T00:00:00Z');
    const isUnowned = (strategy.statusKeeps ?? []).some((path) => /^metadata(,labels)?$/.test(path.join()));
    if (metadata.labels?.['a'] === 'old') t.ok(isUnowned, kind);
  }
});

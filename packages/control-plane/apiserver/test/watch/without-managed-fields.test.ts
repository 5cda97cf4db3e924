/** Tests `withoutManagedFields`, which removes `metadata.managedFields` from the JSON bytes of an object. */
import fc from 'fast-check';
import t from 'tap';
import { withoutManagedFields } from '../../dist/cache/without-managed-fields.js';

const awkward = fc.string({ unit: fc.constantFrom('"', '\\', '[', ']', '{', '}', ',', 'ä', '"managedFields":[') });
const strings = fc.dictionary(awkward, awkward);

t.test(
  'withoutManagedFields removes only the top-level metadata.managedFields, for any key order and string content',
  async (t) => {
    const entries = fc.array(fc.record({ fieldsV1: strings }));
    const parts = fc.shuffledSubarray(['name', 'labels', 'managedFields']);
    const check = fc.property(parts, strings, entries, (order, labels, managedFields) => {
      const all: Record<string, unknown> = { name: 'a', labels, managedFields };
      const jsonOf = (keys: readonly string[]): string => {
        const metadata = Object.fromEntries(keys.map((key) => [key, all[key]]));
        return JSON.stringify({ kind: 'Widget', metadata, spec: { metadata: { managedFields } } });
      };
      const cut = withoutManagedFields(Buffer.from(jsonOf(order))).toString();
      return cut === jsonOf(order.filter((key) => key !== 'managedFields'));
    });
    t.doesNotThrow(() => fc.assert(check));
  },
);

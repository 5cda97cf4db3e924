/** Random objects of every kind that is served, as protobuf: byte for byte what Kubernetes' Go code writes, and read as it reads. `SEED` draws others. */
import { type KubeObject, decode, decodeProtobuf, encodeProtobuf, hasProtobuf, kinds } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { seed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { startApimachinery } from '../../tools/apimachinery.ts';
import { skipWithout } from '../../tools/programs.ts';
import { randomObjects } from './random-objects.ts';

const skip = skipWithout('apimachinery');
const objectsPerKind = 60;
/** The Go packages are of 1.37, which gave its drivers a field that is always written. */
const changedSince = 'CSINode';
/** Their types are in packages of their own, which the program does not have. */
const foreignGroups: readonly string[] = ['metrics.k8s.io', 'apiregistration.k8s.io', 'apiextensions.k8s.io'];

t.test('protobuf, both ways', { skip }, async (t) => {
  const machinery = startApimachinery(t);
  const tested = kinds.filter(
    (kind) => hasProtobuf(kind) && kind.kind !== changedSince && !foreignGroups.includes(kind.group),
  );
  for (const [index, kind] of tested.entries()) {
    const objects = randomObjects(seededRandomness(seed + index), 0.5);
    for (let count = 0; count < objectsPerKind; count++) {
      const given = objects.object(kind);
      const { bytes } = await machinery.ask('encodeProtobuf', { object: given });
      const theirs = Buffer.from(bytes, 'base64');
      // The object as Go has it, with every struct that it always writes.
      const normal = (await machinery.ask('decodeProtobuf', { bytes })) as unknown as KubeObject;
      const ours = encodeProtobuf(normal);
      const read = decode(kind.model, decodeProtobuf(theirs)).object;
      const isSame = ours.equals(theirs) && t.same(read, decode(kind.model, normal).object);
      if (!isSame) {
        t.fail(`${kind.apiVersion} ${kind.kind}`, {
          given,
          ours: ours.toString('latin1'),
          theirs: theirs.toString('latin1'),
        });
        break;
      }
    }
  }
});

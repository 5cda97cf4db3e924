/**
 * Checks the protobuf codec against Kubernetes' Go code, with random objects of every served kind. Go must decode
 * our bytes to a struct that it encodes exactly like the original, and we must decode Go's bytes to the same object.
 * `SEED` selects other objects.
 */
import { type KubeObject, decode, decodeProtobuf, encodeProtobuf, hasProtobuf, kinds } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { seed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { startApimachinery } from '../../support/apimachinery.ts';
import { skipWithout } from '../../support/programs.ts';
import { randomObjects } from './random-objects.ts';

const skip = skipWithout('apimachinery');
const objectsPerKind = 60;
/**
 * API groups that are not compared, because their Go types are in separate packages that the apimachinery helper
 * program does not include.
 */
const foreignGroups: readonly string[] = ['metrics.k8s.io', 'apiregistration.k8s.io', 'apiextensions.k8s.io'];

t.test(
  "the protobuf codec encodes and decodes random objects of every kind exactly as Kubernetes' Go code does",
  { skip },
  async (t) => {
    const machinery = startApimachinery(t);
    const tested = kinds.filter((kind) => hasProtobuf(kind) && !foreignGroups.includes(kind.group));
    for (const [index, kind] of tested.entries()) {
      const objects = randomObjects(seededRandomness(seed + index), 0.5);
      for (let count = 0; count < objectsPerKind; count++) {
        const given = objects.object(kind);
        const { bytes } = await machinery.ask('encodeProtobuf', { object: given });
        const theirs = Buffer.from(bytes, 'base64');
        // Normalize the object with a round trip through Go, which adds every struct that Go always serializes.
        const normal = (await machinery.ask('decodeProtobuf', { bytes })) as unknown as KubeObject;
        const sent = encodeProtobuf(normal).toString('base64');
        const received = await machinery.ask('decodeProtobuf', { bytes: sent });
        const ours = Buffer.from((await machinery.ask('encodeProtobuf', { object: received })).bytes, 'base64');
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
  },
);

/** Tests how the `--controllers` flag resolves controller names. */
import t from 'tap';
import { allControllers, chosenControllers, unknownControllers } from '../dist/all-controllers.js';

const chosenNames = (words: readonly string[]): string[] => chosenControllers(words).map(({ name }) => name);

t.test('--controllers accepts the controller names from before Kubernetes 1.28 as aliases', async (t) => {
  const cases = [
    ['horizontalpodautoscaling', 'horizontal-pod-autoscaler-controller'],
    ['nodeipam', 'node-ipam-controller'],
    ['service', 'service-lb-controller'],
    ['cloud-node', 'cloud-node-controller'],
    ['cloud-node-lifecycle', 'cloud-node-lifecycle-controller'],
    ['persistentvolume-expander', 'persistentvolume-expander-controller'],
    ['legacy-service-account-token-cleaner', 'legacy-serviceaccount-token-cleaner-controller'],
  ] as const;
  for (const [alias, name] of cases) {
    t.strictSame(unknownControllers([alias, `-${alias}`]), [], alias);
    t.strictSame(chosenNames([alias]), [name]);
    t.notOk(chosenNames([...allControllers.map((controller) => controller.name), `-${alias}`]).includes(name));
  }
});

t.test(
  '--controllers allows disabling a Kubernetes controller that Flotilla lacks, but rejects enabling it',
  async (t) => {
    t.strictSame(unknownControllers(['*', '-route', '-selinux-warning-controller']), []);
    t.strictSame(unknownControllers(['route', 'selinux-warning-controller', '-deploymnet']), [
      'route',
      'selinux-warning-controller',
      '-deploymnet',
    ]);
  },
);

import t from 'tap';
import { allControllers, chosenControllers, unknownControllers } from '../dist/all-controllers.js';

const chosenNames = (words: readonly string[]): string[] => chosenControllers(words).map(({ name }) => name);

t.test('--controllers takes the names that controllers had before Kubernetes 1.28', async (t) => {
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

t.test('a controller that only Kubernetes has can be disabled, but not enabled', async (t) => {
  t.strictSame(unknownControllers(['*', '-route', '-selinux-warning-controller']), []);
  t.strictSame(unknownControllers(['route', 'selinux-warning-controller', '-deploymnet']), [
    'route',
    'selinux-warning-controller',
    '-deploymnet',
  ]);
});

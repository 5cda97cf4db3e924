/**
 * Tests the generator of large objects that the growth tests use. In particular, it checks that every list and map of
 * the API can be grown with valid items.
 */
import { builtinKinds, kinds, pods } from '@flotilla/api';
import { sampled } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { findCollections } from './collections.ts';
import { admitObject, growObject } from './grow-object.ts';
import { generateShapes, largestValidSize } from './shapes.ts';

/**
 * The collections for which the generator cannot produce three valid items. Each key is a reason, and each pattern
 * matches `Kind path`. These collections are still grown with invalid and duplicate items.
 */
const neverValid: Readonly<Record<string, RegExp>> = {
  'the field is forbidden at that place':
    /emplate\.spec\.ephemeralContainers|ephemeralContainers\[\]\.(?:ports|res|\w+Probe|lifecycle)|ephemeralContainerStatuses\[\]\.allocatedResourcesStatus|volumeClaimTemplate\.metadata|^ResourceClaimTemplate spec\.metadata|spec\.resources\.claims|jobTemplate\.spec\.selector|^Role .*nonResourceURLs|inlineVolumeSpec\.(?!csi|accessModes|mountOptions)|\.(?:patternProperties|dependencies|definitions)$/u,
  'it holds a few items at most':
    /\.(?:resizePolicy|podIPs|hostIPs|clusterIPs|ipFamilies|policyTypes|cidrs|validationActions|usages|selectableFields|validValues|binding\w*Conditions)$|consumesCounters|schedulingConstraints\.topology$|^PodCertificateRequest status\.conditions|matchFields\[\]\.values|^PersistentVolume spec\.capacity|^ResourceSlice .*nodeSelectorTerms$|allocation\.devices\.config\[\]\.requests/u,
  'its items need more than a row in valid-values.ts':
    /spec\.resources\.(?:limits|requests)$|list-map-keys$|^ResourceSlice spec\.devices\[\]\.nodeSelector/u,
};

t.test(
  'the generator of large test objects can fill every list and map with valid items, except those listed in neverValid',
  (t) => {
    let [all, valid] = [0, 0];
    for (const kind of sampled(kinds, 9)) {
      const grown = new Set(
        generateShapes(kind).flatMap((shape) => (shape.layout === 'alone' ? shape.collection.path : [])),
      );
      const names = findCollections(kind).flatMap(({ path }) => (grown.has(path) ? [] : `${kind.kind} ${path}`));
      const unexplained = names.filter((name) => !Object.values(neverValid).some((pattern) => pattern.test(name)));
      t.same(unexplained, [], `${kind.apiVersion} ${kind.kind}`);
      all += grown.size + names.length;
      valid += grown.size;
    }
    t.comment(`${valid} of ${all} lists and maps grow with valid items`);
    t.end();
  },
);

t.test(
  'the generator of large test pods gives each added container a volumeMount that refers to one of the added volumes',
  (t) => {
    const parts = [{ path: 'spec.volumes' }, { path: 'spec.containers[].volumeMounts', along: 'spec.containers' }];
    const { object, errors } = admitObject(pods, growObject({ kind: pods, name: '', parts, items: 'valid' }, 2));
    t.same(errors, []);
    t.has(object, {
      spec: {
        volumes: [{ name: 'v0' }, { name: 'v1' }],
        containers: [{ volumeMounts: [{ name: 'v0' }] }, { volumeMounts: [{ name: 'v1' }] }],
      },
    });
    t.end();
  },
);

t.test(
  'the generator of large test objects can add invalid, duplicate or long-named items, which cause validation errors',
  (t) => {
    for (const items of ['invalid', 'duplicate', 'long-names'] as const) {
      const object = growObject({ kind: pods, name: '', parts: [{ path: 'spec.containers' }], items }, 20);
      t.ok(admitObject(pods, object).errors.length >= 19, items);
    }
    t.end();
  },
);

t.test('largestValidSize halves the size until a list is within its maximum length', (t) => {
  const kind = builtinKinds.byType({ apiVersion: 'discovery.k8s.io/v1', kind: 'EndpointSlice' }) ?? pods;
  t.equal(largestValidSize({ kind, name: '', parts: [{ path: 'endpoints' }], items: 'valid' }, 1_600), 800);
  t.end();
});

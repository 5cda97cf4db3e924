/** Tests the address of the API that a pod finds in its environment. */
import type { Pod, Service } from '@flotilla/api';
import t from 'tap';
import { serviceVariables } from '../../dist/container/config/service-variables.js';

t.test(
  "a pod gets the API's cluster IP, or its target port on 127.0.0.1 if that IP is a loopback address",
  async (t) => {
    const pod: Pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'a' }, spec: { containers: [] } };
    for (const [clusterIP, expected] of [
      ['10.96.0.1', '10.96.0.1:443'],
      ['127.11.0.1', '127.0.0.1:6443'],
    ] as const) {
      const api: Service = {
        apiVersion: 'v1',
        kind: 'Service',
        metadata: { namespace: 'default', name: 'kubernetes' },
        spec: { clusterIP, ports: [{ port: 443, targetPort: 6443 }] },
      };
      const variables = serviceVariables(pod, [api]);
      t.equal(`${variables.get('KUBERNETES_SERVICE_HOST')}:${variables.get('KUBERNETES_SERVICE_PORT')}`, expected);
    }
  },
);

/**
 * Tests `portClashes`, which finds conflicts between a container's ports and the ports on which the Service proxy
 * listens.
 */
import t from 'tap';
import type { Container, Pod, Service, ServicePort } from '@flotilla/api';
import { portClashes } from '@flotilla/kubelet';

const python: Container = { name: 'main', image: 'none', command: ['python3', '-m', 'http.server', '8080'] };

function pod(...containers: Container[]): Pod {
  const metadata = { name: 'web', namespace: 'default', labels: { app: 'web' } };
  return { apiVersion: 'v1', kind: 'Pod', metadata, spec: { containers } as Pod['spec'] };
}

function service(port: ServicePort, spec: Partial<Service['spec']> = {}): Service {
  const metadata = { name: 'front', namespace: 'default' };
  return { apiVersion: 'v1', kind: 'Service', metadata, spec: { clusterIP: '127.30.0.5', ports: [port], ...spec } };
}

const clashing = (container: Container, ...services: Service[]): number =>
  portClashes({ pod: pod(container), container, services }).length;

t.test(
  "portClashes reports a container port on which a Service's proxy already listens, even if the Service does not select the pod",
  (t) => {
    const declared = { ...python, ports: [{ containerPort: 8080 }] };
    const [message] = portClashes({ pod: pod(declared), container: declared, services: [service({ port: 8080 })] });
    t.match(message, /port 8080 .* service default\/front holds 127\.30\.0\.5:8080 .*\$POD_IP/);
    t.equal(clashing(declared, service({ port: 80 })), 0);
    t.equal(clashing(declared, service({ port: 80, nodePort: 8080 })), 1);
    t.equal(clashing(declared, service({ port: 8080 }, { clusterIP: 'None' })), 0, 'nobody listens for a headless one');
    t.equal(clashing(declared, service({ port: 8080 }, { clusterIP: '10.96.0.9' })), 0, 'nor at a foreign address');
    t.end();
  },
);

t.test(
  "for a container that declares no ports, portClashes infers the ports from the Services that select the container's pod",
  (t) => {
    const selector = { app: 'web' };
    t.equal(clashing(python, service({ port: 8080 }, { selector })), 1);
    t.equal(clashing(python, service({ port: 8080 }, { selector: { app: 'other' } })), 0);
    t.equal(clashing(python, service({ port: 80, targetPort: 8080 }, { selector })), 0);
    const sidecar = { name: 'side', image: 'none', command: ['sh'] };
    const both = pod({ ...python, ports: [{ containerPort: 8080 }] }, sidecar);
    t.same(portClashes({ pod: both, container: sidecar, services: [service({ port: 8080 }, { selector })] }), []);
    t.end();
  },
);

t.test(
  "portClashes reports no conflict with a Service's port for a Node.js container, because such a container listens only on its pod IP",
  (t) => {
    const node = { ...python, command: ['node', 'server.js'], ports: [{ containerPort: 8080 }] };
    t.equal(clashing(node, service({ port: 8080 })), 0);
    t.end();
  },
);

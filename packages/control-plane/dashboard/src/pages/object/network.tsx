/** The Summary tabs of Services and Ingresses, which show their addresses and their backends. */
import type { Ingress, Service } from '@flotilla/api';
import { ingressUrls, serviceUrls } from '@flotilla/api/urls';
import type { VNode } from 'preact';
import { type Endpoint, listServiceEndpoints, whyNoEndpoints } from '../../objects/endpoints.ts';
import { type Rule, backendHealth, listRules } from '../../objects/ingress.ts';
import { referenceTo } from '../../objects/kinds.ts';
import { Card, Facts, chips } from '../../parts/card.tsx';
import { type Column, Table } from '../../parts/list.tsx';
import { Link, Notice, Problems, State } from '../../parts/marks.tsx';
import { useObjects } from '../../server/use-objects.ts';

/**
 * Renders URLs as links. The URLs come from untrusted objects, so only HTTP and HTTPS URLs are linked. The links send
 * no referrer, because the dashboard's own URL contains a secret.
 */
function linksTo(urls: readonly string[]): VNode[] | undefined {
  if (urls.length === 0) return undefined;
  return urls.map((url) => (
    <div>
      {/^https?:\/\//.test(url) ? (
        <a href={url} target="_blank" rel="noreferrer">
          {url}
        </a>
      ) : (
        url
      )}
    </div>
  ));
}

export function ServiceSummary({ service }: { readonly service: Service }): VNode {
  const { namespace, name } = service.metadata;
  const { type, ports = [], externalName, selector } = service.spec;
  const ingresses = useObjects('Ingress', { namespace }).value?.filter((one) =>
    listRules(one).some(({ backend }) => backend?.name === name),
  );
  const urls = linksTo(serviceUrls(service));
  const tcp = ports.find(({ protocol }) => protocol === 'TCP');
  const facts = {
    URL: urls ?? (type === 'LoadBalancer' ? 'None yet.' : 'None. A Service of type LoadBalancer gets one.'),
    'Port forward':
      // oxlint-disable-next-line flotilla/quoted-command -- the names of Services and namespaces are DNS labels
      !urls && tcp && selector && chips([`kubectl port-forward -n ${namespace} service/${name} :${tcp.port}`]),
    'In the cluster': chips(
      ports.length > 0 ? ports.map(({ port }) => `${name}.${namespace}:${port}`) : [`${name}.${namespace}`],
    ),
    'Alias of': externalName,
    Ingresses: ingresses?.map((one) => (
      <div>
        <Link to={referenceTo(one)} />
      </div>
    )),
  };
  return (
    <>
      <Card title="Access">
        <Facts of={facts} />
      </Card>
      {type !== 'ExternalName' && <Endpoints service={service} />}
    </>
  );
}

function Endpoints({ service }: { readonly service: Service }): VNode {
  const { namespace } = service.metadata;
  const [slices, pods] = [useObjects('EndpointSlice', { namespace }), useObjects('Pod', { namespace })];
  const endpoints = listServiceEndpoints(service, slices.value ?? []);
  const columns: readonly Column<Endpoint>[] = [
    { title: 'Pod', cell: ({ pod }) => pod && <Link to={{ kind: 'Pod', namespace, name: pod }} /> },
    { title: 'Address', cell: ({ address }) => address },
    {
      title: 'State',
      cell: ({ isReady }) => (isReady ? <State tone="good" word="Ready" /> : <State tone="waiting" word="Not ready" />),
    },
    { title: 'Node', isDetail: true, cell: ({ node }) => node && <Link to={{ kind: 'Node', name: node }} /> },
  ];
  return (
    <Card title="Endpoints">
      <Problems readings={[slices, pods]} />
      {slices.value && pods.value && !endpoints.some(({ isReady }) => isReady) && (
        <Notice tone="bad">{whyNoEndpoints(service, pods.value)}</Notice>
      )}
      {endpoints.length > 0 && <Table columns={columns} rows={endpoints} keyOf={({ address }) => address} />}
    </Card>
  );
}

export function IngressSummary({ ingress }: { readonly ingress: Ingress }): VNode {
  const { namespace } = ingress.metadata;
  const [services, slices] = [useObjects('Service', { namespace }), useObjects('EndpointSlice', { namespace })];
  const columns: readonly Column<Rule>[] = [
    { title: 'Host and path', cell: ({ match }) => match },
    {
      title: 'Service',
      cell: ({ backend }) =>
        backend && (
          <>
            <Link to={{ kind: 'Service', namespace, name: backend.name }} />:
            {backend.port?.name ?? backend.port?.number}
          </>
        ),
    },
    {
      title: 'State',
      cell: (rule) =>
        services.value && slices.value && <State {...backendHealth(rule, services.value, slices.value)} />,
    },
  ];
  return (
    <>
      <Card title="Access">
        <Facts of={{ URL: linksTo(ingressUrls(ingress)) ?? 'None. No controller serves this Ingress yet.' }} />
      </Card>
      <Card title="Rules">
        <Problems readings={[services, slices]} />
        <Table columns={columns} rows={listRules(ingress)} keyOf={({ match }) => match} />
      </Card>
    </>
  );
}

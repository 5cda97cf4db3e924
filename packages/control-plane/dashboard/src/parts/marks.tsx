/**
 * Small components that all pages use: links to objects, status badges, ages, rows of pod squares, meters and error
 * notices.
 */
import type { KubeObject, Pod } from '@flotilla/api';
import { type ComponentChildren, type VNode, createContext } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { type ResourceName, amountText } from '../objects/amounts.ts';
import { type Health, assessHealth, urgency } from '../objects/health.ts';
import { type Reference, referenceTo } from '../objects/kinds.ts';
import { formatAge } from '../objects/listing.ts';
import { linkTo } from '../objects/route.ts';
import type { Reading } from '../server/use-repeated.ts';

/** True while the API server does not answer or is not ready. What the page has read may then be outdated, so nothing looks healthy. */
export const Outage = createContext(false);

export function Link({ to, children }: { readonly to: Reference; readonly children?: ComponentChildren }): VNode {
  return <a href={linkTo({ object: to, tab: 'summary' })}>{children ?? to.name}</a>;
}

/** A link to an object, with the object's kind and namespace below it. */
export function Name({ of }: { readonly of: KubeObject }): VNode {
  return (
    <>
      <Link to={referenceTo(of)} />
      <small>
        {of.kind}
        {of.metadata.namespace && ` in ${of.metadata.namespace}`}
      </small>
    </>
  );
}

export function State({ tone, word, why }: Health): VNode {
  if (useContext(Outage) && tone === 'good') return <span class="state done">Unknown</span>;
  return (
    <>
      {word && <span class={`state ${tone}`}>{word}</span>}
      {why && <small>{why}</small>}
    </>
  );
}

/** Shows the time that has elapsed since a timestamp, and re-renders as time passes. */
export function Age({ since }: { readonly since: string | undefined }): VNode {
  const [, setNowMs] = useState(0);
  const { text, unitMs } = formatAge(Date.now() - Date.parse(since ?? ''));
  useEffect(() => {
    const timer = setInterval(() => setNowMs(Date.now()), unitMs);
    return () => clearInterval(timer);
  }, [unitMs]);
  return <time title={since}>{since && text}</time>;
}

const maxSquares = 40;

/**
 * Shows one colored square per pod, unhealthy pods first. The squares are not in the tab order, because the page of
 * their workload or node lists the same pods.
 */
export function Squares({ pods = [] }: { readonly pods: readonly Pod[] | undefined }): VNode {
  const all = pods.map((pod) => ({ object: referenceTo(pod), ...assessHealth(pod) }));
  const isOutage = useContext(Outage);
  all.sort((one, other) => urgency.indexOf(one.tone) - urgency.indexOf(other.tone));
  return (
    <div class="squares">
      {all.slice(0, maxSquares).map(({ object, tone, word }) => (
        <a
          class={isOutage ? 'done' : tone}
          href={linkTo({ object, tab: 'summary' })}
          title={`${object.name}: ${word}`}
          tabIndex={-1}
        />
      ))}
      {all.length > maxSquares && <small>+{all.length - maxSquares}</small>}
    </div>
  );
}

export function Problems({ readings }: { readonly readings: readonly Reading<unknown>[] }): VNode {
  // An outage has one notice, at the top of the page.
  const problems = new Set(useContext(Outage) ? [] : readings.flatMap(({ problem }) => problem ?? []));
  return (
    <>
      {[...problems].map((problem) => (
        <Notice key={problem} tone="waiting">
          {problem}
        </Notice>
      ))}
    </>
  );
}

export function Notice({ tone, children }: Pick<Health, 'tone'> & { readonly children: ComponentChildren }): VNode {
  return (
    <p role="alert" class={`notice ${tone}`}>
      {children}
    </p>
  );
}

/** Shows an amount of a resource and a bar for its share of `whole`. If `whole` is 0, only the amount is shown. */
export function Meter({
  part,
  whole,
  resource,
}: {
  readonly part: number;
  readonly whole: number;
  readonly resource: ResourceName;
}): VNode {
  if (whole === 0) return <>{amountText(part, resource)}</>;
  return (
    <label class={part > whole ? 'meter waiting' : 'meter'}>
      {amountText(part, resource)} <span class="quiet">/ {amountText(whole, resource)}</span>
      <progress value={part / whole} />
    </label>
  );
}

export function Switch({ label, onChange }: { readonly label: string; onChange(isOn: boolean): void }): VNode {
  return (
    <label>
      <input type="checkbox" onChange={(event) => onChange(event.currentTarget.checked)} /> {label}
    </label>
  );
}

/** Basic layout components for pages: a titled card, a definition list, and inline code chips. */
import type { ComponentChildren, VNode } from 'preact';

export function Card({ title, children }: { readonly title: string; readonly children: ComponentChildren }): VNode {
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      {children}
    </section>
  );
}

/** Renders a definition list from titles and values. Entries whose value is missing or empty are omitted. */
export function Facts({ of }: { readonly of: Readonly<Record<string, ComponentChildren>> }): VNode {
  const facts = Object.entries(of).filter(([, fact]) => (Array.isArray(fact) ? fact.length > 0 : fact || fact === 0));
  return (
    <dl>
      {facts.map(([title, fact]) => (
        <div key={title}>
          <dt>{title}</dt>
          <dd>{fact}</dd>
        </div>
      ))}
    </dl>
  );
}

export const chips = (texts: readonly (string | undefined)[] = []): VNode[] =>
  texts.map((text) => <code class="chip">{text}</code>);

/** Renders a message of the command line, which puts commands between backticks. */
export const withCode = (text: string): ComponentChildren =>
  text.split('`').map((part, index) => (index % 2 === 1 ? <code>{part}</code> : part));

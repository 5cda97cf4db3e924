/** A chart of a value over time, with a caption. The plotting library is loaded on first use. */
import type { ComponentChildren, VNode } from 'preact';
import { lazyComponent } from './lazy.tsx';
import type { PlotProps } from './plot.tsx';

const Plot = lazyComponent(async () => (await import('./plot.tsx')).Plot);

export function Chart({ children, ...plot }: PlotProps & { readonly children: ComponentChildren }): VNode {
  return (
    <figure>
      <figcaption>{children}</figcaption>
      <div class="plot">
        <Plot {...plot} />
      </div>
    </figure>
  );
}

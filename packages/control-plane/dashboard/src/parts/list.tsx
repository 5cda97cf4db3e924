/**
 * A table of objects with a title, a filter and pagination. Only one page of rows is rendered, so a long list is nearly
 * as cheap as a short one.
 */
import type { KubeObject } from '@flotilla/api';
import type { ComponentChildren, VNode } from 'preact';
import { useContext, useState } from 'preact/hooks';
import { type Health, assessHealth } from '../objects/health.ts';
import { objectKeyOf, referenceTo } from '../objects/kinds.ts';
import { type Order, type SortableColumn, filterRows, searchableText, sortRows } from '../objects/listing.ts';
import type { Reading } from '../server/use-repeated.ts';
import { Age, Link, Name, Outage, Problems, State } from './marks.tsx';

export interface Column<T> extends SortableColumn<T> {
  /** True if the column is hidden on narrow screens. */
  readonly isDetail?: boolean;
  cell(object: T): ComponentChildren;
}

export const nameColumn: Column<KubeObject> = {
  title: 'Name',
  sortKey: ({ metadata }) => metadata.name,
  cell: (object) => <Name of={object} />,
};
/** A name column without the kind and namespace, for lists in which those are obvious. */
export const linkColumn: Column<KubeObject> = { ...nameColumn, cell: (object) => <Link to={referenceTo(object)} /> };
export const createStateColumn = (assess: (object: KubeObject) => Health): Column<KubeObject> => ({
  title: 'State',
  sortKey: (object) => assess(object).word,
  cell: (object) => <State {...assess(object)} />,
});
export const stateColumn = createStateColumn(assessHealth);
export const ageColumn: Column<KubeObject> = {
  title: 'Age',
  isDetail: true,
  sortKey: ({ metadata }) => -Date.parse(metadata.creationTimestamp ?? ''),
  cell: ({ metadata }) => <Age since={metadata.creationTimestamp} />,
};

interface Props<T> {
  readonly title: string;
  readonly objects: readonly T[];
  readonly columns: readonly Column<T>[];
  /** The data sources of the objects. The list uses them to show errors and to detect that it is still loading. */
  readonly readings: readonly Reading<unknown>[];
  /** The message to show if there are no objects. */
  readonly empty: string;
  /** Returns the text of an object that the filter searches. Default: `searchableText`. */
  readonly textOf?: (object: T) => string;
  /** The number of rows on each page of the table. Default: 50. */
  readonly rowsPerPage?: number;
  /** Additional controls, which are shown next to the filter field. */
  readonly children?: ComponentChildren;
}

export function List<T extends KubeObject>(props: Props<T>): VNode {
  const { title, objects, columns, readings, empty, textOf = searchableText, rowsPerPage = 50 } = props;
  // The browser's history keeps the filters of each visit, so that they return with the back button.
  const filters = history.state as Readonly<Record<string, string>> | null;
  const [view, setView] = useState({ filter: filters?.[title] ?? '', page: 0 });
  const filterBy = (filter: string): void => {
    history.replaceState({ ...(history.state as object), [title]: filter }, '');
    setView({ filter, page: 0 });
  };
  const [order, setOrder] = useState<Order>();
  const found = filterRows(objects, view.filter, textOf);
  const pages = Math.ceil(found.length / rowsPerPage);
  const page = Math.min(view.page, pages - 1);
  const isWhole = readings.every(({ value }) => value !== undefined);
  const isOutage = useContext(Outage);
  return (
    <section aria-label={title}>
      <div class="bar">
        <h2>
          {title} <span class="count">{isWhole || found.length > 0 ? found.length : '…'}</span>
        </h2>
        {props.children}
        <input
          hidden={objects.length < 2 && view.filter === ''}
          type="search"
          aria-label={`Filter ${title}`}
          placeholder="Filter"
          value={view.filter}
          onInput={(event) => filterBy(event.currentTarget.value)}
        />
      </div>
      <Problems readings={readings} />
      {found.length > 0 && (
        <Table
          columns={columns}
          rows={sortRows(found, columns, order).slice(page * rowsPerPage, (page + 1) * rowsPerPage)}
          keyOf={(object) => object.metadata.uid ?? objectKeyOf(object)}
          order={order}
          onOrder={setOrder}
        />
      )}
      {found.length === 0 && isWhole && !isOutage && (
        <p class="quiet">{objects.length === 0 ? empty : 'Nothing matches the filter.'}</p>
      )}
      {pages > 1 && (
        <div class="bar">
          <span class="quiet">
            Page {page + 1} of {pages}
          </span>
          <button disabled={page === 0} onClick={() => setView({ ...view, page: page - 1 })}>
            Previous
          </button>
          <button disabled={page === pages - 1} onClick={() => setView({ ...view, page: page + 1 })}>
            Next
          </button>
        </div>
      )}
    </section>
  );
}

interface TableProps<T> {
  readonly columns: readonly Column<T>[];
  readonly rows: readonly T[];
  readonly order?: Order | undefined;
  keyOf(row: T): string | undefined;
  onOrder?(order: Order): void;
}

export function Table<T>({ columns, rows, order, keyOf, onOrder }: TableProps<T>): VNode {
  const classOf = ({ isDetail }: Column<T>): string | undefined => (isDetail ? 'detail' : undefined);
  const heading = (column: Column<T>): VNode => {
    const { title, sortKey } = column;
    const now = order?.title === title ? order.direction : undefined;
    const direction = now === 'ascending' ? 'descending' : 'ascending';
    return (
      <th class={classOf(column)} aria-sort={now}>
        {sortKey && onOrder ? <button onClick={() => onOrder({ title, direction })}>{title}</button> : title}
      </th>
    );
  };
  return (
    <div class="table">
      <table>
        <thead>
          <tr>{columns.map(heading)}</tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf(row)}>
              {columns.map((column) => (
                <td class={classOf(column)}>{column.cell(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

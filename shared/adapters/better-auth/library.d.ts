// What the adapter uses of Better Auth, which is not installed where Holdfast is built. This file
// is not in the package: an application's compiler finds the real types under the same names.
declare module "better-auth/adapters" {
  type Values = Readonly<Record<string, unknown>>;

  export interface CleanedWhere {
    readonly field: string;
    readonly operator: string;
    readonly value: unknown;
    readonly connector?: "AND" | "OR";
    readonly mode?: "sensitive" | "insensitive";
  }

  export interface FieldSchema {
    readonly type: unknown;
    readonly fieldName?: string;
    readonly defaultValue?: unknown;
    readonly unique?: boolean;
    readonly index?: boolean;
    readonly references?: {
      readonly model: string;
      readonly field: string;
      readonly onDelete?: "cascade" | "no action" | "restrict" | "set default" | "set null";
    };
  }

  export interface ModelSchema {
    readonly modelName: string;
    readonly fields: Readonly<Record<string, FieldSchema>>;
    readonly indexes?: readonly { readonly fields: readonly string[]; readonly unique?: boolean }[];
  }

  export type Schema = Readonly<Record<string, ModelSchema>>;

  export interface AuthOptions {
    readonly advanced?: { readonly database?: { readonly generateId?: unknown } };
    readonly plugins?: readonly { readonly id: string; readonly options?: { readonly creatorRole?: string } }[];
  }

  interface Target {
    /** The stored name. */
    readonly model: string;
    /** The name in the schema. */
    readonly modelKey?: string;
    readonly where?: readonly CleanedWhere[];
  }

  interface Query extends Target {
    readonly where: readonly CleanedWhere[];
  }

  interface PageQuery extends Target {
    readonly limit: number;
    readonly offset?: number;
    readonly select?: readonly string[];
    readonly sortBy?: { readonly field: string; readonly direction: "asc" | "desc" };
  }

  export interface CustomAdapter {
    create(query: Target & { data: Values }): Promise<Values>;
    count(query: Target): Promise<number>;
    findOne(query: Query): Promise<Values | null>;
    findMany(query: PageQuery): Promise<Values[]>;
    update(query: Query & { update: Values }): Promise<Values | null>;
    updateMany(query: Query & { update: Values }): Promise<number>;
    delete(query: Query): Promise<void>;
    deleteMany(query: Target): Promise<number>;
    consumeOne(query: Query): Promise<Values | null>;
    incrementOne(query: Query & { increment: Record<string, number>; set?: Values }): Promise<Values | null>;
  }

  export type DBAdapterInstance = (options: AuthOptions) => object;

  export function createAdapterFactory(definition: {
    config: object;
    adapter(helpers: { schema: Schema; getFieldName: (of: { model: string; field: string }) => string }): CustomAdapter;
  }): DBAdapterInstance;
}

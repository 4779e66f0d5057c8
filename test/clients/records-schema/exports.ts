// One table, as several programs export it. Those of psql are its real output.
const PSQL_CSV = String.raw`id,email,active,created_at,seen_at,born,score,bio,tags,home
1,Ann@example.org,t,2030-12-31 19:35:00.123456+05:30,2030-01-02 03:04:05,1990-01-02,1.125,"a, ""é""","{a,""b c""}","{""city"": ""Rome""}"
2,bob@example.org,f,2030-01-02 05:30:00+05:30,,,0.000,,{},`;
const PSQL_JSON = String.raw`[{"id":1,"email":"Ann@example.org","active":true,"created_at":"2030-12-31T19:35:00.123456+05:30","seen_at":"2030-01-02T03:04:05","born":"1990-01-02","score":1.125,"bio":"a, \"é\"","tags":["a","b c"],"home":{"city": "Rome"}},
 {"id":2,"email":"bob@example.org","active":false,"created_at":"2030-01-02T05:30:00+05:30","seen_at":null,"born":null,"score":0.000,"bio":null,"tags":[],"home":null}]`;
const EXCEL = `Users;;;;;;;;;\r
ID;E-Mail;Active;Created At;Seen At;Born;Score;Bio;Tags;Home\r
1;Ann@example.org;WAHR;31.12.2030 14:05:00.123;02-Jan-2030 3:04:05;2 Jan 1990;1,125;"a, ""é""";"[""a"",""b c""]";"{""city"":""Rome""}"\r
2;bob@example.org;FALSCH;02.01.2030 00:00;;;0,00;;[];\r
`;
const MONGO = String.raw`{"_id":{"$oid":"1"},"email":"Ann@example.org","active":true,"createdAt":{"$date":"2030-12-31T14:05:00.123Z"},"seenAt":{"$date":"2030-01-02T03:04:05Z"},"born":{"$date":"1990-01-02T00:00:00Z"},"score":{"$numberDecimal":"1.125"},"bio":"a, \"é\"","tags":[{"$oid":"a"},"b c"],"home":{"city":"Rome"}}
{"_id":{"$numberInt":"2"},"email":"bob@example.org","active":false,"createdAt":{"$date":{"$numberLong":"1893542400000"}},"seenAt":null,"score":0,"tags":[]}`;

export const EXPORTS = {
  PSQL_CSV,
  PSQL_JSON,
  MONGO,
  EXCEL: Buffer.from(EXCEL, "latin1"),
  WRAPPED: `{"rows":${PSQL_JSON}}`,
};

export const RECORDS = [
  {
    id: "1",
    email: "ann@example.org",
    active: true,
    createdAt: "2030-12-31T14:05:00.123Z",
    seenAt: "2030-01-02T03:04:05.000Z",
    born: "1990-01-02",
    score: 1.125,
    bio: 'a, "é"',
    tags: ["a", "b c"],
    home: { city: "Rome" },
  },
  {
    id: "2",
    email: "bob@example.org",
    active: false,
    createdAt: "2030-01-02T00:00:00.000Z",
    seenAt: null,
    score: 0,
    tags: [],
  },
];

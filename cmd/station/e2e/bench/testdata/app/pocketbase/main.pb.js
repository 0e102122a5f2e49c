// All measured requests except the migration use the built-in records API, which runs no JavaScript.
onBootstrap((e) => {
  e.next();
  if ($app.hasTable("orders")) return;
  const settings = $app.settings();
  settings.logs.maxDays = 0; // the station keeps no request log either
  $app.save(settings);
  const text = (name, max) => ({ type: "text", name, max, required: name != "note" });
  const number = (name) => ({ type: "number", name, onlyInt: true, min: 0 });
  const loggedIn = '@request.auth.id != ""';
  $app.save(new Collection({
    type: "base", name: "invoices", listRule: loggedIn, viewRule: loggedIn, createRule: loggedIn,
    fields: [number("n"), text("title", 100), text("customer", 100), { type: "email", name: "email", required: true },
      { type: "select", name: "status", values: ["open", "paid"], required: true }, { ...text("due", 10), pattern: "^[0-9-]{10}$" },
      number("total"), text("note", 1000)],
    indexes: ["CREATE INDEX by_n ON invoices (n)"],
  }));
  $app.save(new Collection({
    type: "base", name: "orders", listRule: "",
    fields: [...["customer", "email", "status", "address", "note"].map((name) => text(name, 200)),
      number("total"), number("created"), { type: "json", name: "items" }],
  }));
});

routerAdd("GET", "/page", (e) => e.string(200, "ready"));

routerAdd("POST", "/signup", (e) => {
  const user = new Record($app.findCollectionByNameOrId("users"));
  user.setEmail("ada@example.com");
  user.setPassword("correct horse");
  $app.save(user);
  return e.string(200, user.newAuthToken());
});

routerAdd("POST", "/seed", (e) => {
  const invoices = $app.findCollectionByNameOrId("invoices");
  const record = (item) => new Record(invoices, { ...item, id: String(item.n).padStart(15, "0") });
  $app.runInTransaction((tx) => e.requestInfo().body.items.forEach((item) => tx.save(record(item))));
  return e.json(200, {});
});

routerAdd("POST", "/orders", (e) => {
  $app.db().newQuery(`
    WITH RECURSIVE numbers(n) AS (SELECT CAST({:first} AS INTEGER) UNION ALL SELECT n + 1 FROM numbers WHERE n < {:last})
    REPLACE INTO orders (id, customer, email, status, total, created, address, note, items)
    SELECT format('%015d', n), 'Customer ' || who, 'customer' || who || '@example.com', {:status}, n * 31 % 9973,
      1750000000 + n * 60, who || ' Long Street, 10115 Berlin',
      iif({:random}, lower(hex(randomblob(64))), 'Please leave the parcel next door.'),
      format('[{"n":1,"sku":"SKU-%d"},{"n":2,"sku":"SKU-%d"}]', n % 977, n % 499)
    FROM (SELECT n, n * 7919 % 50021 AS who FROM numbers)`).bind(e.requestInfo().body).execute();
  return e.json(200, {});
});

routerAdd("POST", "/migrate/{field}", (e) => {
  const orders = $app.findCollectionByNameOrId("orders"), name = e.request.pathValue("field");
  orders.fields.add(new TextField({ name }));
  $app.save(orders);
  $app.db().newQuery(`UPDATE orders SET ${name} = 'EUR'`).execute();
  return e.json(200, {});
});

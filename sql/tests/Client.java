import java.sql.DriverManager;

/** The JDBC driver against the keys of test_clients.py. */
class Client {
    public static void main(String[] arguments) throws Exception {
        var env = System.getenv();
        var url = "jdbc:postgresql://127.0.0.1:" + env.get("PGPORT") + "/aspen?sslmode=verify-full&sslrootcert=";
        try (var connection = DriverManager.getConnection(url + env.get("PGSSLROOTCERT"), "ann", env.get("PGPASSWORD"))) {
            connection.setAutoCommit(false);
            var query = connection.prepareStatement("SELECT version, now() FROM kv WHERE key LIKE ? AND version = ?");
            query.setFetchSize(4);
            // After five rounds the driver names the statement, and asks for binary values.
            for (int round = 0; round < 8; round++) {
                query.setString(1, "app/1%");
                query.setInt(2, 1);
                long sum = 0;
                for (var rows = query.executeQuery(); rows.next(); sum += rows.getLong(1)) {
                    assert Math.abs(rows.getTimestamp(2).getTime() - System.currentTimeMillis()) < 1_800_000;
                }
                assert sum == 10;
                connection.commit();
            }
            assert connection.getMetaData().getTables(null, "public", "jobs", null).next();
            assert connection.getMetaData().getColumns(null, "public", "jobs", "status").next();
        }
    }
}

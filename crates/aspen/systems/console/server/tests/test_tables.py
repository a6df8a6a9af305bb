"""The pages that each table gets from its declaration."""

from console import HOSTILE, INJECTED, Case, expect


class Tables(Case):
    def test_search_pages_and_rows_without_javascript(self):
        for number in range(52):
            self.cli("volume", "create", f"{self.name}/v{number:02}")
        page = self.open("/tables", java_script_enabled=False)
        page.get_by_role("link", name="volumes", exact=True).click()
        page.get_by_role("searchbox").fill(f"{self.name}/V")
        page.get_by_role("button", name="Search").click()
        expect(page.locator("tbody tr")).to_have_count(50)
        page.get_by_role("link", name="Next").click()
        expect(page.locator("tbody tr")).to_have_count(2)
        expect(page.locator("th")).to_have_text(["Name", "ID", "Quota", "Created", "Row"])
        expect(page.get_by_role("link", name="v51")).to_have_attribute("href", f"/volumes/volume?name={self.name}/v51")
        page.get_by_role("link", name="Details").last.click()
        expect(page.locator("h1")).to_have_text(f"{self.name}/v51")

    def test_a_reader_sees_no_foreign_row(self):
        for name in "own", "foreign":
            self.cli("volume", "create", f"{self.name}/{name}")
        page = self.open("/tables/volumes", self.cluster.login(f"volume-read:{self.name}/own"))
        expect(page.locator("tbody a")).to_have_text([f"{self.name}/own", "Details"])
        self.assertEqual(page.goto(f"/tables/volumes/row?key={self.name}/foreign").status, 404)
        self.assertEqual(page.goto("/tables/volume_entries").status, 403)

    def test_hostile_text_stays_text_in_every_table(self):
        self.cli("volume", "create", self.name)
        self.cli("volume", "put", self.name, HOSTILE, input="")
        self.cli("repo", "create", f"{self.name}/app", "--description", HOSTILE)
        self.cli("repo", "issue", "create", HOSTILE, "--text", HOSTILE, "--repo", f"{self.name}/app")
        page = self.open("/tables")
        self.judge(page, "tables")
        for link in page.eval_on_selector_all("tbody a", "all => all.map(it => it.href)"):
            self.assertEqual((link, page.goto(link).status, page.evaluate(INJECTED)), (link, 200, []))
            for row in page.eval_on_selector_all("tbody a", "all => all.slice(-1).map(it => it.href)"):
                self.assertEqual((row, page.goto(row).status, page.evaluate(INJECTED)), (row, 200, []))
        page.goto("/tables/volume_entries?q=<img")
        self.judge(page, "table")
        page.locator("tbody a").first.click()
        expect(page.locator("dl")).to_contain_text("<img src=x")
        self.judge(page, "row")

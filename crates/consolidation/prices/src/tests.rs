use belay_objects::Quantity;
use belay_testing::TempDir;

use super::*;

const FILE: &str = r#"[{
        "name": "m5.large",
        "offerings": [
            {"Price": 0.096, "Available": true, "Requirements": [{"key": "zone", "operator": "In", "values": ["a"]}]},
            {"price": 0.03, "available": false}
        ],
        "architecture": "amd64", "operatingSystems": ["linux"],
        "resources": {"cpu": "2", "memory": "8Gi"}, "allocatable": {"cpu": "1930m"},
        "resourceSlices": [{"driver": "gpu.example.com", "devices": [{"name": "gpu-0"}]}]
    }, {"name": "m5.xlarge", "resources": {"pods": "58"}, "offerings": [{"Price": 0.192}]}]"#;

#[test]
fn kwok_provider_fields_are_parsed() {
    let dir = TempDir::new();
    let types = load(&dir.write("types.json", FILE)).unwrap();
    let [large, xlarge] = types.as_slice() else {
        panic!("{types:?}")
    };
    assert_eq!((&*large.name, &*large.architecture), ("m5.large", "amd64"));
    let zone = Expression {
        key: "zone".into(),
        operator: "In".into(),
        values: vec!["a".into()],
    };
    let [available, unavailable] = large.offerings.as_slice() else {
        panic!("{large:?}")
    };
    assert_eq!(
        (
            available.price,
            available.available,
            &available.requirements
        ),
        (Some(0.096), true, &vec![zone])
    );
    assert_eq!(
        (unavailable.price, unavailable.available),
        (Some(0.03), false)
    );
    assert_eq!(large.resources["memory"], Quantity::from_units(8 << 30));
    assert_eq!(
        large.allocatable.as_ref().unwrap()["cpu"],
        Quantity::from_milli(1930)
    );
    assert_eq!(
        (large.resources["pods"], xlarge.resources["pods"]),
        (Quantity::from_units(110), Quantity::from_units(58))
    );
    let slices = belay_objects::InstanceType::from(large.clone()).resource_slices;
    assert_eq!(
        (&*slices[0].driver, &*slices[0].devices[0].name),
        ("gpu.example.com", "gpu-0")
    );
}

#[test]
fn invalid_file_is_rejected() {
    let table = [
        ("", "input is empty"),
        ("[]", "no instance types found"),
        (
            r#"{"name": "a"}"#,
            r#"line 1: instance type "name" has the price "a""#,
        ),
        (
            "[{\"name\": \"a\"},\n{\"name\": {}}]",
            "line 2: [1].name: invalid type: map, expected a string",
        ),
        (
            r#"[{"name": "", "offerings": [{"Price": 1}]}]"#,
            "has an empty name",
        ),
        (
            r#"[{"name": "a", "offerings": [{"Price": 1}], "resources": {"cpu": "-1"}}]"#,
            "has a negative amount",
        ),
        (
            r#"[{"name": "a", "offerings": [{"Price": 1}], "allocatable": {"cpu": "-1"}}]"#,
            "has a negative amount",
        ),
        (
            r#"[{"offerings": []}]"#,
            "line 1: [0]: missing field `name`",
        ),
        (
            r#"[{"name": "a", "offerings": [{"Price": -1}]}]"#,
            "instance type \"a\" has a negative or non-finite price",
        ),
        (
            r#"[{"name": "a", "offerings": [{"Prise": 1}]}]"#,
            "instance type \"a\" has an offering without a Price",
        ),
        (
            r#"[{"name": "a", "offering": [{"Price": 1}]}]"#,
            "instance type \"a\" has no offerings",
        ),
        (
            r#"[{"name": "a", "offerings": [{"Price": 1, "Requirements": [{"key": "b", "operator": "NotIn"}]}]}]"#,
            "with operator \"NotIn\", but only In is supported",
        ),
        (
            r#"[{"name": "a", "offerings": [{"Price": 1}], "resourceSlices": [{"driver": "b", "devices": [{}]}]}]"#,
            "instance type \"a\" has a device without a name",
        ),
        (
            r#"[{"name": "a", "resourceSlices": [{"spec": {"driver": "b"}}]}]"#,
            "line 1: [0].resourceSlices[0]: missing field `driver`",
        ),
    ];
    for (text, expected) in table {
        let error = load(&TempDir::new().write("types.json", text))
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// Lists each offering as the type's name, its labels' values and its price.
fn offerings(file: &str, content: &str) -> String {
    let types = from_text(file, content).unwrap_or_else(|error| panic!("{content}: {error}"));
    let lines = types
        .iter()
        .flat_map(|one| one.offerings.iter().map(move |offering| (one, offering)));
    let lines = lines.map(|(one, offering)| {
        let labels = offering
            .requirements
            .iter()
            .flat_map(|label| &label.values)
            .map(String::as_str);
        let price = format!("{:.3}", offering.price.unwrap());
        [&*one.name]
            .into_iter()
            .chain(labels)
            .chain([&*price])
            .collect::<Vec<_>>()
            .join(" ")
    });
    lines.collect::<Vec<_>>().join("; ")
}

#[test]
fn spellings_of_one_price_are_equal() {
    let table = [
        "instance_type,price\nm5.large,0.096\n",
        "\u{feff}Instance Type\tPrice per hour (USD)\r\nm5.large\t$0.096\r\n\t\r\n",
        "sep=;\nPrices: AWS;\n\nType;Cost/hr\nm5.large;0,096 €\nTotal;1\n",
        "\"price\",\"name\"\r\"0,096\",\"m5.large\"",
        "type,monthly cost\nm5.large,70.08\nm5.metal,unavailable\nm5.free,0\n",
        "type,price\nm5.large,$70.08 monthly\nm5.large,$70.08 monthly",
        "type,os,price\nm5.large,Windows,0.188\nm5.large,Linux,9.6E-02",
        "| Type | Price |\n|---|---|\n| m5.large | 0.096 |",
        "TYPE      PRICE\nm5.large  0.096",
        "# type and price\nm5.large,0.096",
        "m5.large;0,096",
        "m5.large 0.096",
        "m5.large: 0.096",
        "currency: USD\nprices:\n  m5.large: '0.096'",
        "{m5.large: 0.096}",
        r#"{"m5.large": "0.096"}"#,
        r#"{"m5.large": {"price": 0.096, "cpu": 2}}"#,
        r#"[{"instanceType": "m5.large", "pricePerHour": 0.096}]"#,
        "- name: m5.large\n  price: 0.096",
        "- name: m5.large\n  offerings:\n  - Price: \"0.096\"",
    ];
    for content in table {
        assert_eq!(offerings("prices", content), "m5.large 0.096", "{content}");
    }
}

#[test]
fn utf16_file_is_read() {
    let bytes: Vec<u8> = "\u{feff}type\tprice\r\nm5.large\t0.096\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let dir = TempDir::new();
    let path = dir.write("prices.txt", "");
    std::fs::write(&path, bytes).unwrap();
    assert_eq!(load(&path).unwrap()[0].offerings[0].price, Some(0.096));
}

#[test]
fn exports_keep_location_and_capacity_type() {
    let table = [
        (
            "type,region,capacity type,price\nm5.large,eu-west-1,SPOT,0.04",
            "m5.large eu-west-1 spot 0.040",
        ),
        (
            "type,spot,price\nm5.large,true,0.04\nm5.large,false,0.1",
            "m5.large on-demand 0.100; m5.large spot 0.040",
        ),
        (
            "m5.large,eu-west-1a,on_demand,0.107",
            "m5.large eu-west-1a on-demand 0.107",
        ),
        (
            "eastus,Standard_D2s_v5,0.096",
            "Standard_D2s_v5 eastus 0.096",
        ),
        (
            "eu-west-1:\n  m5.large: {spot: 0.04}",
            "m5.large eu-west-1 spot 0.040",
        ),
        // kube-resource-report.
        ("eu-west-1,m5.large,78.1635", "m5.large eu-west-1 0.107"),
        (
            "us-east1,f1-micro,5.5518,shared,0.6\nus-east1,n1-standard-1,36.525,1,3.75",
            "f1-micro us-east1 0.008; n1-standard-1 us-east1 0.050",
        ),
        // Vantage.
        (
            "Name,API Name,vCPUs,On Demand,Linux Reserved cost,Linux Spot Minimum cost,Windows On Demand cost\n\
             M5 Large,m5.large,2 vCPUs,$0.096 hourly,$0.060 hourly,$0.035 hourly,$0.188 hourly",
            "m5.large on-demand 0.096; m5.large spot 0.035",
        ),
        (
            r#"[{"instance_type": "m5.large", "pricing": {"eu-west-1": {"linux": {"ondemand": "0.107", "spot_avg": "0.04"},
                "mswin": {"ondemand": "0.199"}}}}]"#,
            "m5.large eu-west-1 on-demand 0.107; m5.large eu-west-1 spot 0.040",
        ),
        // gcloud-compute.com.
        (
            "name,location,region,hour,hourSpot,month,month1yCud,monthSpot\ne2-standard-2,Iowa,us-central1,0.067,0.02,48,30,14",
            "e2-standard-2 us-central1 on-demand 0.067; e2-standard-2 us-central1 spot 0.020",
        ),
        // The kwok provider's example.
        (
            r#"[{"name": "m5.large", "operatingSystems": {"linux": {}},
                "offerings": [{"capacityType": "spot", "zone": "a", "price": 0.04}]}]"#,
            "m5.large spot a 0.040",
        ),
    ];
    for (content, expected) in table {
        assert_eq!(offerings("prices", content), expected);
    }
    let spot = offerings("aws-ec2-spot-costs-monthly.csv", "eu-west-1,m5.large,29.22");
    assert_eq!(spot, "m5.large eu-west-1 spot 0.040");
}

#[test]
fn linux_with_a_license_fee_is_skipped() {
    let table = "type,os,price\n\
        a,Linux/UNIX (Amazon VPC),1\n\
        a,Linux with SQL Server Standard,5\n\
        b,Linux with SQL Server Web,6";
    assert_eq!(offerings("prices", table), "a 1.000");

    for os in ["Linux (no SQL)", "Linux Production"] {
        let table = format!("type,os,price\na,{os},1");
        assert_eq!(offerings("prices", &table), "a 1.000", "{os}");
    }
}

#[test]
fn spot_history_gives_newest_linux_price() {
    let rows = [
        ("Linux/UNIX", "0.03", 1),
        ("Linux/UNIX", "0.04", 3),
        ("Linux/UNIX", "0.05", 2),
        ("SUSE Linux", "0.1", 4),
    ];
    let rows = rows.map(|(product, price, day)| {
        serde_json::json!({"AvailabilityZone": "eu-west-1a", "InstanceType": "m5.large", "ProductDescription": product,
            "SpotPrice": price, "Timestamp": format!("2026-01-0{day}T00:00:00+00:00")})
    });
    let history = serde_json::json!({"SpotPriceHistory": rows, "NextToken": "x"});
    assert_eq!(
        offerings("history.json", &history.to_string()),
        "m5.large eu-west-1a spot 0.040"
    );
}

#[test]
fn azure_retail_pages_give_linux_consumption_prices() {
    let rows = [
        ("D2s v5", "Dsv5 Series Windows", "Consumption", 0.188),
        ("D2s v5", "Dsv5 Series", "Reservation", 500.0),
        ("D2s v5 Low Priority", "Dsv5 Series", "Consumption", 0.019),
        ("D2s v5 Spot", "Dsv5 Series", "Consumption", 0.02),
        ("D2s v5", "Dsv5 Series", "Consumption", 0.096),
    ];
    let pages = rows.map(|(sku, product, term, price)| {
        let item = serde_json::json!({"armSkuName": "Standard_D2s_v5", "armRegionName": "eastus", "location": "US East",
            "retailPrice": price, "unitPrice": price, "skuName": sku, "productName": product, "type": term});
        serde_json::json!({"BillingCurrency": "USD", "Items": [item], "NextPageLink": null, "Count": 1}).to_string()
    });
    let expected = "Standard_D2s_v5 eastus on-demand 0.096; Standard_D2s_v5 eastus spot 0.020";
    assert_eq!(offerings("azure.json", &pages.join("\n")), expected);
}

#[test]
fn size_columns_are_read() {
    for cells in ["4,16", "4 vCPUs,16.0 GiB", "4000m,16384Mi", "4,16384"] {
        let types = from_text(
            "prices",
            &format!("type,vcpu,memory,arch,price\nbig,{cells},x86_64,0.2"),
        )
        .unwrap();
        let size = (
            types[0].resources["cpu"].units(),
            types[0].resources["memory"].units() >> 30,
        );
        assert_eq!(
            (size, &*types[0].architecture),
            ((4, 16), "amd64"),
            "{cells}"
        );
    }
}

#[test]
fn errors_give_line_cause_and_example() {
    let table = [
        (
            "type,price\r\n\r\nm5.large,cheap\r\n",
            r#"line 3: instance type "m5.large" has the price "cheap""#,
        ),
        (
            "type,price\nm5.large,-1",
            "line 2: instance type \"m5.large\" has the price \"-1\"",
        ),
        (
            "type,price\nm5.large,0,096",
            "line 2: instance type \"m5.large\" has more cells",
        ),
        (
            "type,price\nm5.large,1\nm5.large,2",
            "line 3: instance type \"m5.large\" has two prices",
        ),
        (
            "type,price,market\nm5.large,1,cheap",
            "has the capacity type \"cheap\"",
        ),
        ("type,price\nm5.large,70", "too high for an hour"),
        (
            "type,old price,new price\nm5.large,1,2",
            "columns 2 and 3 could both be the price",
        ),
        (
            "type,price\nm5.large,",
            "no Linux instance type has a price",
        ),
        (
            "type,vcpu\nm5.large,2",
            "line 1: cannot tell the instance type column and the price column in \"type, vcpu\"",
        ),
        ("m5.large,2,0.096", "line 1: cannot tell"),
        ("```yaml\nm5.large: 0.096\n```", "line 1: invalid YAML"),
        (
            "a: 1\nm5.large: cheap",
            "line 2: instance type \"m5.large\" has the price \"cheap\"",
        ),
        (
            "{\"m5.large\": 0.096,\n\"a\": [",
            "line 2: invalid JSON: EOF while parsing a list",
        ),
        ("- name: a\n\tofferings: []", "line 2: invalid YAML: "),
        (
            "- name: a\n  offerings:\n  - Price:\n",
            "line 1: instance type \"a\" has an offering without a Price",
        ),
        (
            "- name: a\n  offerings:\n  - Price: 1\n    Requirements:\n    - key: b\n",
            "line 5: [0].offerings[0].Requirements[0]: missing field `operator`",
        ),
    ];
    for (text, expected) in table {
        let error = from_text("prices", text).unwrap_err().to_string();
        assert!(
            error.contains(expected) && error.contains("a valid example is"),
            "{text}: {error}"
        );
    }
}

#[test]
fn periods_and_thousands_separators_are_read() {
    let table = [
        "type,Price per day (USD)\nm6i.2xlarge,9.696",
        "type;cost_per_day_usd\nm6i.2xlarge;9,696",
        "type,priceperday\nm6i.2xlarge,9.696",
        "type,price,unit\nm6i.2xlarge,9.696,day",
        "type,price,Price unit\nm6i.2xlarge,294.92,USD/month",
        "type,price,unitOfMeasure\nm6i.2xlarge,40.4,100 Hours",
        "type,price,unit\nm6i.2xlarge,0.404,Hrs",
        "type,price,unit\nm6i.2xlarge,0.404,USD",
        "type,price_per_second\nm6i.2xlarge,0.0001122",
        "type,pricePerMinute\nm6i.2xlarge,0.006733",
        "type,price\nm6i.2xlarge,$0.006733/min",
        "type,price\nm6i.2xlarge,0.404 USD/h",
        "type,Monthly cost (730 hours)\nm6i.2xlarge,294.92",
        "type,Cost (730 hours)\nm6i.2xlarge,294.92",
        "type,Hourly price (billed per second)\nm6i.2xlarge,0.404",
        "type,Monthly average price per hour\nm6i.2xlarge,0.404",
        "type,Price (30 day average)\nm6i.2xlarge,0.404",
        "type,Price (billed per second)\nm6i.2xlarge,0.404",
        "type,Price (90 day max)\nm6i.2xlarge,0.404",
        "type,price_us_east_2_hr\nm6i.2xlarge,0.404",
        "type,Cost 24/7 month\nm6i.2xlarge,294.92",
        "type,Price 2026-11 month\nm6i.2xlarge,294.92",
        "type,Daily avg price (per hour)\nm6i.2xlarge,0.404",
        "type,Monthly avg hourly price\nm6i.2xlarge,0.404",
        "type,Monthly cost 7 days/week\nm6i.2xlarge,294.92",
        "type,Monthly cost (24h/day)\nm6i.2xlarge,294.92",
        "type,Monthly cost (billed per hour)\nm6i.2xlarge,294.92",
        "type,Price (updated daily)\nm6i.2xlarge,0.404",
        "type,30 day cost\nm6i.2xlarge,290.88",
        "type,GB/h,price\nm6i.2xlarge,7,0.404",
        "type,Total/h,price\nm6i.2xlarge,4.04,0.404",
        "type,price_per_hour,period\nm6i.2xlarge,0.404,month",
        "type,price,unit\nm6i.2xlarge,0.404,Core Platform",
        "type,price,uom\nm6i.2xlarge,9.696,24h",
        "type,price,units\nm6i.2xlarge,40.4,100Hours",
        "type,price,Billing period\nm6i.2xlarge,294.92,month",
        "type,price today\nm6i.2xlarge,0.404",
        "type,min price\nm6i.2xlarge,0.404",
        "type,usage hours,price\nm6i.2xlarge,730,0.404",
        "type,Hours,Monthly cost\nm6i.2xlarge,730,294.92",
        "type,On-demand hours,Hours per month,price\nm6i.2xlarge,730,730,0.404",
        "type;price_per_year\nm6i.2xlarge;3.539 €",
        "type;price_per_year\nm6i.2xlarge;3,539",
        "type;price_per_year\nm6i.2xlarge;3.539,04",
        "type,price_per_month\nm6i.2xlarge,294.920",
        "unit: day\nprices:\n  m6i.2xlarge: 9.696",
        "unit: day\nprices:\n- {name: m6i.2xlarge, price: 9.696}",
        "hourly:\n  m6i.2xlarge: 0.404\nmonthly:\n  m6i.2xlarge: 295",
        "aws:\n  monthly:\n    m6i.2xlarge: 294.92",
    ];
    for content in table {
        assert_eq!(
            offerings("prices", content),
            "m6i.2xlarge 0.404",
            "{content}"
        );
    }
}

#[test]
fn unusual_prices_and_names_are_read() {
    let table = [
        ("type;monthly\na;73,00\nb;1.460", "a 0.100; b 2.000"),
        ("type;monthly\na;73.00\nb;7.300", "a 0.100; b 0.010"),
        (
            "type;monthly\nm6i.8xlarge;1.180 €\np5.48xlarge;40.150 €",
            "m6i.8xlarge 1.616; p5.48xlarge 55.000",
        ),
        ("type,monthly\nt3.nano,3.796", "t3.nano 0.005"),
        ("type;monthly\nm5.large;¥10,512", "m5.large 14.400"),
        ("type,price_per_hour\nm5.large,1500", "m5.large 1500.000"),
        (
            "type,price\nt4g.nano,0.0003\ng6e.xlarge,1.861",
            "g6e.xlarge 1.861; t4g.nano 0.000",
        ),
        ("type,spot price\nm5.large,0.0001", "m5.large spot 0.000"),
        (
            "type,price\nM6i.2xlarge,0.404\nDEV1-M,0.02",
            "DEV1-M 0.020; m6i.2xlarge 0.404",
        ),
        (
            "type,os,price\na,Amazon Linux,1\nb,Ubuntu,2\nc,Ubuntu,4\nc,Linux,3\nd,Ubuntu Pro,5",
            "a 1.000; b 2.000; c 3.000",
        ),
        (
            "type,region,price\na,US East (N. Virginia),1\nb,West US 2,2",
            "a us-east-1 1.000; b westus2 2.000",
        ),
    ];
    for (content, expected) in table {
        assert_eq!(offerings("prices", content), expected);
    }
}

#[test]
fn ambiguous_or_impossible_prices_are_rejected() {
    let table = [
        (
            "type;price_per_month\nbig;1.180",
            "remove thousands separators",
        ),
        ("type,price_per_hour,unit\nm5.large,2.3,day", "contradicts"),
        (
            "type,price,unit\nm5.large,0.048,vCPU-hour",
            "whole instance",
        ),
        ("type,price\nm5.large,0.048 per vCPU hour", "has the price"),
        ("type,price\nbig,1.2k/month", "has the price"),
        (
            "type,price_per_month\nm5.large,70.08\nm6i.8xlarge,1.180",
            "line 3: instance type \"m6i.8xlarge\" costs",
        ),
        ("type,vcpu,price\nbig,64,0.0009", "too low for its size"),
        (
            "type,os,price\nm5.large,RHEL,0.1",
            "operating system \"RHEL\"",
        ),
    ];
    for (text, expected) in table {
        let error = from_text("prices", text).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn excel_csv_is_read_and_workbook_is_rejected() {
    let dir = TempDir::new();
    let load_bytes = |bytes: &[u8]| {
        let path = dir.path().join("prices");
        std::fs::write(&path, bytes).unwrap();
        load(&path)
    };
    assert_eq!(
        load_bytes(b"type;price\r\nm5.large;0,096 \x80\r\n").unwrap()[0].offerings[0].price,
        Some(0.096)
    );
    for workbook in [b"PK\x03\x04\0\xff", b"\xd0\xcf\x11\xe0\0\0"] {
        assert!(
            load_bytes(workbook)
                .unwrap_err()
                .to_string()
                .contains("as CSV")
        );
    }
}

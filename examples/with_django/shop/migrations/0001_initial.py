"""Creates the invoice table."""

from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = [
        migrations.CreateModel(
            name="Invoice",
            fields=[
                ("number", models.IntegerField(primary_key=True, serialize=False)),
                ("sent", models.BooleanField(default=False)),
            ],
        ),
    ]
